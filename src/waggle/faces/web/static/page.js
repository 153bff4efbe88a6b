"use strict";
// The page works without this file. It adds keys, and numbers that change while somebody reads.

const all = (selector, within = document) => [...within.querySelectorAll(selector)];

// What can be decided has a tabindex; j and k go through it, and the keys that are drawn on its
// buttons work only there: nothing is current until somebody moves.
const stops = all("main [tabindex]");
let at = -1;
const mark = (to) => {
  stops[at]?.removeAttribute("aria-current");
  at = to;
  stops[at].setAttribute("aria-current", "true");
};
stops.forEach((stop, i) => stop.addEventListener("focusin", () => mark(i)));
document.addEventListener("keydown", (event) => {
  if (event.key === "Escape") all("details[open][name]").forEach((one) => (one.open = false));
  if (event.ctrlKey || event.metaKey || event.altKey || event.repeat) return;
  if (event.target.closest("input:not([type=checkbox]), select, textarea")) return;
  const step = { j: 1, k: -1 }[event.key];
  if (step) stops[Math.max(0, at + step)]?.focus();
  else all(`[data-key="${CSS.escape(event.key)}"]`, stops[at] ?? document.createElement("p"))[0]?.click();
  if (step || event.key === "/") event.preventDefault();
  if (event.key === "/") document.getElementById("find")?.focus();
});

// Whoever opens a form wants to type into it.
document.addEventListener("toggle", (event) => {
  if (event.target.open) event.target.querySelector("input:not([type=hidden]), textarea")?.focus();
}, true);

// "Select all" needs this file, so it is hidden until here.
for (const master of all("[data-selects]")) {
  const boxes = all(`input[type=checkbox][form="${master.dataset.selects}"]`);
  master.closest("label").hidden = false;
  master.addEventListener("change", () => boxes.forEach((box) => (box.checked = master.checked)));
  for (const box of boxes) {
    box.addEventListener("change", () => (master.checked = boxes.every((other) => other.checked)));
  }
}

// The page reloads when the form that led to it has ended, unless that would lose some input.
const submitted = new URLSearchParams(location.search).get("said");
let edited = false;
document.addEventListener("input", () => (edited = true));

// What a test's square says is shown at once; arrows go through the squares of a row.
const point = (square) => {
  const say = document.getElementById("say");
  if (!square || !say) return;
  for (const one of all(".matrix .at")) one.classList.remove("at");
  square.classList.add("at");
  say.textContent = square.querySelector("title").textContent;
};
document.addEventListener("pointerover", (event) => point(event.target.closest(".matrix rect")));
document.addEventListener("keydown", (event) => {
  const step = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
  const squares = step && event.target.matches("tr") ? all(".matrix rect", event.target) : [];
  if (!squares.length) return;
  const now = squares.findIndex((one) => one.classList.contains("at"));
  point(squares[Math.max(0, Math.min(now + step, squares.length - 1))]);
  event.preventDefault();
});

// Only a page that is in view listens: a browser has six connections for a host.
const live = document.getElementById("live");
let source = null;
let tries = 0;
function tell(now) {
  tries = 0;
  live.textContent = "live";
  live.classList.add("on");
  for (const one of all("[data-number]")) {
    if (one.dataset.number in now) one.textContent = now[one.dataset.number] || "";
  }
  for (const one of all("[data-set]")) {
    const [attribute, name] = one.dataset.set.split(" "); // such as the path of a drawing
    if (name in now) one.setAttribute(attribute, now[name]);
  }
  for (const act of all("[data-act]")) {
    const seconds = now.acts[act.dataset.act];
    if (seconds !== undefined) act.querySelector("[data-seconds]").textContent = seconds;
    else if (act.dataset.act === submitted && !edited) location.reload();
    else act.querySelector("a").textContent = "It has ended: show what came of it";
  }
  const { mark, needed } = document.body.dataset;
  document.getElementById("news").hidden = `${now.mark} ${now.needed}` === `${mark} ${needed}`;
  document.dispatchEvent(new CustomEvent("numbers", { detail: now }));
}
function listen() {
  source?.close();
  source = document.hidden ? null : new EventSource(document.body.dataset.live);
  if (!source) return;
  source.onmessage = (event) => tell(JSON.parse(event.data));
  source.onerror = () => {
    live.classList.remove("on");
    live.textContent = "not live";
    if (++tries < 5) return;
    source.close(); // Whoever takes the port next gets nothing from this page.
    live.textContent = "ended: start `waggle web` again";
    for (const one of all("form button")) one.disabled = true;
  };
}
document.addEventListener("visibilitychange", listen);
listen();
