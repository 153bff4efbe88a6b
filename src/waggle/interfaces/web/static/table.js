// Settles the rows of a table without a reload. The page's links and forms also work without it.
//
// An answer moves on to the next row immediately, and joins a queue that is sent in order. Other
// lists are loaded into the same page, which thus keeps the passphrase and the way back.

// A large table takes seconds to load while answers are being saved, so loading starts early.
const ROWS_AHEAD_MIN = 20;
const byId = (id) => document.getElementById(id);
const unlock = byId("unlock");
const queue = [];
const answered = []; // the rows to which Back returns, the latest last
const unsaved = new Set();
const links = new WeakMap(); // each row's item in the list
let current = null; // a row, or the end of the list
let passphrase = "";
let sending = null;
let isLoadingMore = false;
let loads = 0;

const listRows = (page = document) => [...page.querySelectorAll("#cards > article")];

function showLast(name, text) {
  const label = Object.assign(document.createElement("span"), { className: "muted", textContent: name });
  byId("last").replaceChildren(label, " ", Object.assign(document.createElement("b"), { textContent: text }));
}

// --- moving ---

function show(target) {
  for (const element of [...listRows(), byId("end")]) element.hidden = element !== target;
  document.querySelector("#rows [aria-current]")?.removeAttribute("aria-current");
  current = target;
  byId("skip").hidden = !links.has(target);
  const link = links.get(target);
  if (link) {
    link.firstElementChild.setAttribute("aria-current", "true");
    // Only the list scrolls. On a phone it is below the row, which has to stay in view.
    const list = link.closest("nav");
    list.scrollTop = Math.min(Math.max(list.scrollTop, link.offsetTop - list.clientHeight * 0.6), link.offsetTop);
  }
  const rows = listRows();
  if (!link || rows.length - rows.indexOf(target) <= ROWS_AHEAD_MIN) loadMoreRows();
}

function moveTo(target) {
  if (!target.isConnected) restoreRow(target);
  show(target);
  target.tabIndex = -1;
  target.focus({ preventScroll: true });
  if (target.getBoundingClientRect().top < 0) scrollTo(0, 0);
}

// Put a row of an earlier list into this one, in place of its copy there.
function restoreRow(row) {
  const copy = byId(row.id);
  if (copy) {
    links.get(copy).replaceWith(links.get(row));
    copy.replaceWith(row);
  } else {
    byId("rows").prepend(links.get(row));
    byId("cards").prepend(row);
  }
}

function moveBy(step) {
  const stops = [...listRows(), byId("end")];
  moveTo(stops[stops.indexOf(current) + step] ?? current);
}

// After Back, this returns to where the person had been.
function moveOn() {
  const rows = listRows();
  moveTo(rows.slice(rows.indexOf(current) + 1).find((row) => !row.dataset.state || unsaved.has(row)) ?? byId("end"));
}

function goBack() {
  const position = answered.indexOf(current);
  moveTo(position < 0 ? answered.at(-1) : answered[Math.max(position - 1, 0)]);
}

// --- loading ---

async function fetchPage(url) {
  const response = await fetch(url).catch(() => null);
  const html = response?.ok && (await response.text().catch(() => ""));
  if (!html) {
    showLast("", response?.status === 401 ? "You are signed out. Sign in again." : "The rows could not be loaded.");
    return null;
  }
  const page = new DOMParser().parseFromString(html, "text/html");
  for (const element of page.querySelectorAll("noscript")) element.remove();
  pairLinks(page);
  return page;
}

function pairLinks(page) {
  for (const row of listRows(page)) links.set(row, page.getElementById(`link-${row.dataset.row}`));
}

async function loadList(url) {
  const load = ++loads;
  await sending; // the list depends on those answers
  const page = await fetchPage(url);
  if (!page || load !== loads) return;
  byId("table-page").replaceWith(page.getElementById("table-page"));
  byId("find").value = page.getElementById("find").value;
  history.replaceState(null, "", url);
  moveTo(listRows()[0] ?? byId("end"));
}

// If the next row has left the list meanwhile, the server starts over, so that no row is missed.
async function loadMoreRows() {
  const more = byId("more");
  // page.js disables the buttons once the server has stopped, and its address is no longer safe.
  if (!more || isLoadingMore || document.querySelector("#download button:disabled")) return;
  isLoadingMore = true;
  const page = await fetchPage(more.href);
  isLoadingMore = false;
  if (!page || !more.isConnected) return;
  const rows = listRows(page).filter((row) => !byId(row.id));
  for (const row of rows) {
    row.hidden = true;
    links.get(row).firstElementChild.removeAttribute("aria-current");
    byId("rows").append(links.get(row));
    byId("cards").append(row);
  }
  const next = page.getElementById("more");
  if (next) more.replaceWith(next);
  else more.remove();
  if (!rows.length) loadMoreRows();
  else if (current === byId("end")) moveTo(rows[0]);
}

// --- answering ---

function showState(row, state, label, problem = "") {
  row.dataset.state = state;
  if (state === "failed") unsaved.add(row);
  else unsaved.delete(row);
  const text = { saving: "saving…", saved: label, failed: "not saved" }[state];
  const tone = { saving: "", saved: "good", failed: "bad" }[state];
  Object.assign(links.get(row).querySelector(".row-answer"), { className: `row-answer ${tone}`, textContent: text });
  Object.assign(row.querySelector("[role=alert]"), { hidden: !problem, textContent: problem });
  if (row === answered.at(-1)) showLast(`${row.dataset.name}:`, text);
  byId("unsaved").hidden = !unsaved.size;
  byId("unsaved").textContent = `${unsaved.size} not saved: show`;
}

function markSent(row, sent) {
  for (const button of row.querySelectorAll(".choice")) button.classList.toggle("sent", button === sent);
}

function queueAnswer(form, submitter) {
  const row = form.closest("article");
  const button = submitter?.closest(".choice");
  const fields = new URLSearchParams(new FormData(form));
  if (button) fields.set(button.name, button.value);
  const label = button?.dataset.label ?? fields.get("text") ?? "corrected";
  queue.push({ row, button, fields, label, url: form.action });
  if (answered.includes(row)) answered.splice(answered.indexOf(row), 1);
  answered.push(row);
  byId("back").hidden = false;
  markSent(row, button);
  showState(row, "saving", label);
  moveOn();
  startSending();
}

function startSending() {
  sending ??= sendQueue().finally(() => {
    sending = null;
    if (queue.length && !unlock.open) askForPassphrase("");
  });
}

async function sendQueue() {
  while (queue.length && (passphrase || !unlock)) {
    const reply = await sendAnswer(queue[0]);
    // The other answers wait, as each would count as one more wrong guess.
    if (reply.needs_passphrase && unlock) {
      askForPassphrase(reply.message);
    } else {
      unlock?.close();
      showReply(queue.shift(), reply);
    }
  }
}

// An answer whose reply was lost keeps its key, so that repeating it reports what became of it.
const unansweredKeys = new Map();
async function sendAnswer({ row, fields, url }) {
  const body = new URLSearchParams(fields);
  body.set("shown", row.dataset.shown);
  const identity = body.toString();
  const key = unansweredKeys.get(identity) ?? crypto.getRandomValues(new Uint32Array(3)).join("-");
  unansweredKeys.set(identity, key);
  body.set("key", key);
  body.set("passphrase", passphrase);
  try {
    let reply;
    do {
      const response = await fetch(url, { method: "POST", body, headers: { Accept: "application/json" } });
      if (response.status === 401) return { message: "Not saved: you are signed out. Sign in again." };
      reply = await response.json();
    } while (reply.status === "running");
    unansweredKeys.delete(identity);
    return reply;
  } catch {
    return { message: "The server did not confirm this answer. Give it again once the server is reachable." };
  }
}

function showReply({ row, button, label }, reply) {
  const isSaved = reply.status === "done";
  // Equal rows share the answer, and several of them can be in one list.
  const equalRows = new Set([row, ...listRows(), ...answered].filter((other) => other.dataset.task === row.dataset.task));
  for (const other of isSaved ? equalRows : []) {
    other.dataset.shown = reply.shown;
    for (const choice of other.querySelectorAll(".choice")) choice.setAttribute("aria-pressed", choice.value === button?.value);
    other.querySelector(".own")?.toggleAttribute("open", !button && other === row);
    Object.assign(other.querySelector(".pill"), { className: "pill done", textContent: "approved" });
    if (other !== row) showState(other, "saved", label);
  }
  if (queue.some((later) => later.row === row)) return; // a correction is on its way
  markSent(row, null);
  showState(row, isSaved ? "saved" : "failed", label, reply.message);
}

// --- the passphrase ---

// The dialog stays open until the server has accepted the passphrase, so that a second try is never
// typed into the rows, where its letters would accept answers.
const passphraseField = unlock?.querySelector("[type=password]");
function askForPassphrase(error) {
  passphrase = "";
  passphraseField.value = "";
  passphraseField.readOnly = false;
  unlock.querySelector("[role=alert]").textContent = error;
  if (!unlock.open) unlock.showModal();
  passphraseField.focus();
}

function dropQueue(event) {
  if (sending) return event.preventDefault();
  const dropped = queue.splice(0);
  unlock.close();
  for (const answer of dropped) showReply(answer, { message: "Not saved: this needs your passphrase." });
  if (dropped.length) moveTo(dropped[0].row);
}

unlock?.addEventListener("submit", (event) => {
  event.preventDefault();
  if (passphraseField.readOnly) return;
  passphrase = passphraseField.value;
  passphraseField.readOnly = true;
  startSending();
});
unlock?.addEventListener("close", () => (passphraseField.value = ""));
unlock?.addEventListener("cancel", dropQueue);
unlock?.querySelector("[type=button]").addEventListener("click", dropQueue);
// A browser can keep a page in memory for its back button.
addEventListener("pagehide", () => (passphrase = ""));

// --- the download ---

// Fetching it keeps the page, and with it the answers that are not saved, if it is refused.
async function download(form) {
  const alert = form.querySelector("[role=alert]");
  alert.textContent = "";
  await sending; // the file has to have those answers
  const body = new URLSearchParams(new FormData(form));
  try {
    const response = await fetch(form.action, { method: "POST", body, headers: { Accept: "application/json" } });
    if (response.status === 401) alert.textContent = "You are signed out. Sign in again.";
    else if (!response.ok) alert.textContent = (await response.json()).message;
    if (!response.ok) return;
    const href = URL.createObjectURL(await response.blob());
    Object.assign(document.createElement("a"), { href, download: body.get("file") }).click();
    byId("download").open = false;
    form.reset();
  } catch {
    alert.textContent = "Nothing was downloaded, because the server did not reply.";
  }
}

// --- input ---

function findControl(key) {
  if (key === "a") return current.querySelector(".choice.leading");
  if (key === "t") return current.querySelector(".own");
  if (key === "u") return byId("back").hidden ? null : byId("back");
  if (key === "s") return byId("list-random");
  return /^[1-9]$/.test(key) ? current.querySelectorAll(".choice")[key - 1] : null;
}

document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || event.isComposing || unlock?.open || byId("download").open) return;
  const own = event.target.closest(".own");
  if (event.key === "Escape") {
    if (own) own.open = false;
    moveTo(current);
  }
  if (event.target.closest("input, select, textarea")) return;
  const step = { j: 1, ArrowRight: 1, k: -1, ArrowLeft: -1 }[event.key];
  const control = event.repeat ? null : findControl(event.key);
  if (!step && !control) return;
  event.preventDefault();
  if (step) moveBy(step);
  else if (control.matches(".own")) openFields(control);
  else control.click();
});

function openFields(own) {
  own.open = true;
  own.querySelector("input:not([type=hidden]), select, textarea").focus();
  own.querySelector("[name=text]")?.select(); // an earlier try is there to be replaced
}

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (form.closest("#cards")) queueAnswer(form, event.submitter);
  else if (form.closest("#download")) download(form);
  else if (form.id === "search") loadList(`${form.action}?${new URLSearchParams(new FormData(form))}`);
  else return;
  event.preventDefault();
});

document.addEventListener("click", (event) => {
  // The second half of a double click would answer the next row, which nobody has read yet.
  if (event.target.closest(".choice") && event.detail > 1) return event.preventDefault();
  const link = event.target.closest("a");
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
  if (link.closest("#rows")) moveTo(listRows().find((row) => links.get(row).contains(link)));
  else if (link.id === "back" && answered.length) goBack();
  else if (link.id === "back" || "load" in link.dataset) loadList(link.href);
  else if (link.id === "skip") moveBy(1);
  else if (link.id === "more") loadMoreRows();
  else return;
  event.preventDefault();
});
byId("unsaved").addEventListener("click", () => {
  const rows = [...unsaved];
  moveTo(rows[(rows.indexOf(current) + 1) % rows.length]);
});
addEventListener("beforeunload", (event) => queue.length && event.preventDefault());

pairLinks(document);
show(listRows()[0] ?? byId("end"));
