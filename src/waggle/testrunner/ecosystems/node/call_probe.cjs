// A standalone program that calls a candidate's functions and prints their results.
//
//     node call_probe.cjs CALLS MARK
//
// As in call_probe.py, CALLS is a file with a JSON list of [number, file, function, arguments]. The
// calls run in a worker thread. If one hangs, the worker is terminated and a new one runs the rest.
"use strict";
const { Worker, isMainThread, parentPort, workerData } = require("node:worker_threads");
const fs = require("node:fs");
const path = require("node:path");
const { inspect } = require("node:util");

const CALL_MS = 2000;
const START_MS = 20000; // the first call also loads the project

function main() {
  const [file, mark] = process.argv.splice(2);
  const calls = JSON.parse(fs.readFileSync(file, "utf8"));
  const print = (text) => fs.writeSync(1, `\n${mark}${text}\n`);
  print("");
  const runFrom = (index) => {
    if (index >= calls.length) process.exit(0);
    let timer;
    let abandoned = false;
    const worker = new Worker(__filename, { workerData: calls.slice(index), stdout: true, stderr: true });
    const skipCall = () => {
      if (abandoned) return;
      abandoned = true;
      clearTimeout(timer);
      print(`${calls[index][0]}`);
      worker.terminate();
      runFrom(index + 1);
    };
    timer = setTimeout(skipCall, START_MS);
    worker.on("message", ({ value, reason }) => {
      if (abandoned) return;
      clearTimeout(timer);
      if (reason) {
        print(`why ${reason}`);
        process.exit(0);
      }
      print(`${calls[index][0]} ${value}`);
      index += 1;
      if (index >= calls.length) process.exit(0);
      timer = setTimeout(skipCall, CALL_MS);
    });
    worker.on("error", skipCall);
    worker.on("exit", skipCall);
  };
  runFrom(0);
}

// Load TypeScript with the project's own compiler. Return false if that is not installed.
function registerTypeScript() {
  const Module = require("node:module");
  const projectRequire = Module.createRequire(path.join(process.cwd(), "package.json"));
  let typescript;
  try {
    typescript = projectRequire("typescript");
  } catch {
    return false;
  }
  const compile = (module, name) => {
    const { outputText } = typescript.transpileModule(fs.readFileSync(name, "utf8"), {
      fileName: name,
      compilerOptions: { module: "commonjs", target: "es2022", esModuleInterop: true, jsx: "react" },
    });
    module._compile(outputText, name);
  };
  for (const extension of [".ts", ".tsx", ".cts", ".mts"]) Module._extensions[extension] = compile;
  const resolve = Module._resolveFilename;
  Module._resolveFilename = function (name, ...rest) {
    try {
      return resolve.call(this, name, ...rest);
    } catch (error) {
      if (!/\.[cm]?js$/.test(name)) throw error;
      return resolve.call(this, name.replace(/js$/, "ts"), ...rest);
    }
  };
  return true;
}

async function loadModule(relativePath) {
  const file = path.resolve(relativePath);
  if (!/\.[cm]?tsx?$/.test(file)) return import(require("node:url").pathToFileURL(file));
  if (registerTypeScript.succeeded === undefined) registerTypeScript.succeeded = registerTypeScript();
  if (registerTypeScript.succeeded) return require(file);
  if (process.features.typescript) return import(require("node:url").pathToFileURL(file));
  throw new Error("no typescript");
}

async function runCalls(calls) {
  for (const [, relativePath, name, argumentText] of calls) {
    let value;
    try {
      const loaded = await loadModule(relativePath);
      const defaultExport = loaded.default;
      const target = loaded[name] ?? defaultExport?.[name] ?? defaultExport?.default ?? defaultExport;
      const values = new Function(`return [${argumentText}]`)();
      value = inspect(await target(...values), { depth: 9, breakLength: Infinity, maxArrayLength: 99 });
    } catch (error) {
      if (error?.message === "no typescript") {
        parentPort.postMessage({ reason: "its .ts files need the package `typescript`, which is not installed" });
        return;
      }
      value = `throws ${error?.name ?? inspect(error)}`;
    }
    parentPort.postMessage({ value: value.split(/\s*[\r\n]\s*/).join(" ") });
  }
}

if (isMainThread) main();
else runCalls(workerData);
