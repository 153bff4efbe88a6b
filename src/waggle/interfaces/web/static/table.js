// Settles the rows of a table without a reload. The page's links and forms also work without it.
//
// A chosen answer moves on to the next row immediately, and joins a queue that is sent in order. A
// typed one stays until the server has accepted it. Other lists are loaded into the same page, which
// thus keeps the passphrase and the way back.

// A large table takes seconds to load while answers are being saved, so loading starts early.
const ROWS_AHEAD_MIN = 20;
// Nobody reads a row faster. An answer that comes sooner was meant for something else.
const READING_MS_MIN = 250;
const CONTROLS = "input:not([type=hidden]), select, textarea";
// A local server has a new link after each start, so this page cannot reconnect to it.
const RESTART_HINT = "public" in document.body.dataset ? "" : " If waggle web has stopped, run it again and continue at the new link that it prints.";
const byId = (id) => document.getElementById(id);
const unlock = byId("unlock");
const queue = [];
const answered = []; // the rows to which Back returns, the latest last
const failed = new Set(); // rows whose last answer was not saved, or not confirmed
const unconfirmed = new WeakSet(); // those of them whose answer may have been saved after all
const overtaken = new WeakMap(); // those of them that were answered elsewhere, until the person has seen that
const edited = new Set(); // rows with a correction that is typed but not saved
const outdated = new WeakMap(); // rows whose markup is from before their answer, with the reply to that
const beforeTyping = new WeakMap(); // how a row looked before its typed answer was sent
const links = new WeakMap(); // each row's item in the list
let current = null; // a row, or the end of the list
let listUrl = location.href;
let passphrase = "";
let sending = null;
let isCutOff = false; // whether an answer has failed to reach the server, and no request has succeeded since
let isLoadingMore = false;
let loads = 0;
let readingTimer = null;
let wantsFields = false; // whether t was pressed before the current row was ready for it

const listRows = (page = document) => [...page.querySelectorAll("#cards > article")];
const listUnsaved = () => [...new Set([...failed, ...edited])];
const listControls = (row) => [...row.querySelectorAll(`.own :is(${CONTROLS})`)];
// An answer that has failed can be repeated, which shows whether the server is back.
const isPaused = (row) => isCutOff && failed.size > 0 && !failed.has(row);
const needsAnswer = (row) => !row.dataset.state || failed.has(row) || edited.has(row);
// Equal rows share their answer, and several of them can be in one list.
const areEqual = (row, other) => row.dataset.task === other.dataset.task;
const isChanging = (row) => outdated.has(row) || queue.some((answer) => areEqual(answer.row, row));

function showLast(name, text) {
  const label = Object.assign(document.createElement("span"), { className: "muted", textContent: name });
  byId("last").replaceChildren(label, " ", Object.assign(document.createElement("b"), { textContent: text }));
}

// --- moving ---

function show(target) {
  for (const element of [...listRows(), byId("end")]) element.hidden = element !== target;
  links.get(current)?.firstElementChild.removeAttribute("aria-current");
  document.querySelector("#rows [aria-current]")?.removeAttribute("aria-current");
  current = target;
  wantsFields = false;
  startReading();
  settleOvertakenRow();
  showSkippedCheck();
  if (outdated.has(target)) reloadRow(target);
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

// Name the first row before the current one that holds up the count of the spot checks.
function showSkippedCheck() {
  const note = byId("skipped");
  if (!note) return;
  const rows = listRows();
  const passed = rows.includes(current) ? rows.slice(0, rows.indexOf(current)) : rows;
  const skipped = passed.find(needsAnswer);
  note.hidden = !skipped;
  if (!skipped) return;
  const link = note.querySelector("a");
  link.href = links.get(skipped).firstElementChild.href;
  link.textContent = skipped.dataset.name;
  link.dataset.row = skipped.id;
}

function moveTo(target) {
  if (!target.isConnected) restoreRow(target);
  show(target);
  target.tabIndex = -1;
  target.focus({ preventScroll: true });
  if (target.getBoundingClientRect().top < 0) scrollTo(0, 0);
  recordVisit();
}

// Each row gets an entry in the browser's history, so that its Back button returns to the row before.
const describeVisit = () => ({ listUrl, row: current.dataset.row ?? "end" });
function recordVisit() {
  const visit = describeVisit();
  if (visit.listUrl === history.state?.listUrl && visit.row === history.state.row) return;
  try {
    history.pushState(visit, "", listUrl);
  } catch {
    // Safari refuses entries that come too fast, which must not stop an answer from being sent.
  }
}

function returnToVisit({ state: visit }) {
  if (!visit) return; // a link within the page has made this entry
  loads++; // a list that is still loading is no longer wanted
  const target = byId(visit.row === "end" ? "end" : `row-${visit.row}`);
  if (target && visit.listUrl === listUrl) moveTo(target);
  else loadList(visit.listUrl, visit.row);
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

// A list that was just loaded has fresh copies of the rows, which lack what was typed.
function restoreEditedRows() {
  for (const row of edited) {
    if (row.isConnected || !byId(row.id)) continue;
    row.hidden = true;
    restoreRow(row);
  }
}

function moveBy(step) {
  const stops = [...listRows(), byId("end")];
  moveTo(stops[stops.indexOf(current) + step] ?? current);
}

// After Back, this returns to where the person had been.
function moveOn() {
  const rows = listRows();
  moveTo(rows.slice(rows.indexOf(current) + 1).find(needsAnswer) ?? byId("end"));
}

function goBack() {
  const position = answered.indexOf(current);
  moveTo(position < 0 ? answered.at(-1) : answered[Math.max(position - 1, 0)]);
}

// --- loading ---

// page.js disables the buttons once the server has stopped, and its address is no longer safe.
const hasServerStopped = () => document.querySelector("#download button:disabled") !== null;

async function fetchPage(url) {
  if (hasServerStopped()) return null;
  const response = await fetch(url).catch(() => null);
  const html = response?.ok && (await response.text().catch(() => ""));
  if (!html) {
    showLast("", response?.status === 401 ? "You are signed out. Sign in again." : "The rows could not be loaded.");
    return null;
  }
  isCutOff = false;
  showReadiness();
  const page = new DOMParser().parseFromString(html, "text/html");
  if (page.getElementById("table-page").dataset.input !== byId("table-page").dataset.input) {
    showLast("", "A later run has replaced these rows. Reload the page.");
    return null;
  }
  for (const element of page.querySelectorAll("noscript")) element.remove();
  pairLinks(page);
  return page;
}

function pairLinks(page) {
  for (const row of listRows(page)) links.set(row, page.getElementById(`link-${row.dataset.row}`));
}

async function loadList(url, firstRow) {
  const load = ++loads;
  const source = new URL(url);
  if (firstRow) source.searchParams.set("row", firstRow);
  await sending; // the list depends on those answers
  const page = await fetchPage(source);
  if (!page || load !== loads) return;
  byId("table-page").replaceWith(page.getElementById("table-page"));
  byId("find").value = page.getElementById("find").value;
  listUrl = url;
  restoreEditedRows();
  moveTo(listRows()[0] ?? byId("end"));
}

// If the next row has left the list meanwhile, the server starts over, so that no row is missed.
async function loadMoreRows() {
  const more = byId("more");
  if (!more || isLoadingMore) return;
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
  restoreEditedRows();
  const next = page.getElementById("more");
  if (next) more.replaceWith(next);
  else more.remove();
  if (!rows.length) loadMoreRows();
  else if (current === byId("end")) moveTo(byId(rows[0].id));
}

async function fetchRow(row) {
  const { input } = byId("table-page").dataset;
  const page = await fetchPage(`${location.pathname}?input=${input}&rows=all&row=${row.dataset.row}`);
  const fresh = page?.getElementById(row.id);
  return fresh && areEqual(fresh, row) ? fresh : null;
}

// Only the server draws a row, so that a correction starts from the answer that was saved.
async function reloadRow(row) {
  const reply = outdated.get(row);
  const fresh = await fetchRow(row);
  if (outdated.get(row) !== reply) return; // another request was faster
  if (!fresh) return showProblem(row, "Your answer was saved, but this row could not be loaded again. Reload the page to change it.");
  outdated.delete(row);
  row.replaceChildren(...fresh.children);
  showState(row, "saved", fresh.dataset.answer);
  if (row !== current) return;
  startReading();
  if (wantsFields) openFields();
}

// A row that has changed elsewhere refuses every answer until it is drawn again.
async function reloadRefusedRow(row, button) {
  const readShown = (article) => article.querySelector("[name=shown]")?.value;
  const fresh = await fetchRow(row);
  if (!fresh || !failed.has(row) || readShown(fresh) === readShown(row)) return;
  const typed = listControls(row).filter(isChanged);
  row.replaceChildren(...fresh.children);
  for (const { name, type, value, checked } of typed) {
    const control = listControls(row).find((other) => other.name === name && (type !== "checkbox" || other.value === value));
    if (control) Object.assign(control, { value, checked }).closest(".own").open = true;
  }
  const { answer, status } = fresh.dataset;
  const refusal = `Your answer${button ? ` “${button.dataset.label}”` : ""} was not saved, because this row has changed since the page showed it.`;
  const problem = status === "approved" ? `${refusal} It now has the answer “${answer}”, which stays unless you answer again.` : `${refusal} Read it, and answer again.`;
  showProblem(row, problem);
  if (status === "approved") overtaken.set(row, { answer, problem });
  if (row !== current) return;
  moveTo(row);
  scrollTo(0, 0); // the row's text would cover the notice
}

// The person may well agree with the other answer, so the row needs nothing once they have seen it.
function settleOvertakenRow() {
  if (!overtaken.has(current)) return;
  const { answer, problem } = overtaken.get(current);
  showState(current, "saved", answer, problem);
  showEdited(current, hasChanges(current));
}

// --- answering ---

function startReading() {
  clearTimeout(readingTimer);
  readingTimer = setTimeout(() => {
    readingTimer = null;
    showReadiness();
  }, READING_MS_MIN);
  showReadiness();
}

const pauseNotice = Object.assign(document.createElement("p"), {
  className: "notice failed",
  textContent: `This page takes no new answer, because the server has not confirmed an earlier one. To repeat that answer, press “not saved: show” below.${RESTART_HINT}`,
});
function showReadiness() {
  if (isPaused(current) && !isChanging(current)) current.querySelector(".row-box")?.after(pauseNotice);
  else pauseNotice.remove();
  const isBusy = isChanging(current) || isPaused(current);
  current.setAttribute("aria-busy", isBusy);
  for (const button of current.querySelectorAll(".choice")) button.setAttribute("aria-disabled", isBusy || readingTimer !== null);
  for (const field of current.querySelectorAll(".own :is(input, textarea)")) field.readOnly = isBusy;
}

// The reason for refusing a typed answer goes below its field, or else above the form's button.
function showProblem(row, text, place = row.querySelector(".row-box")) {
  const alert = row.querySelector("[role=alert]");
  place.after(Object.assign(alert, { hidden: !text, textContent: text }));
}

function showRefusedField(row, reply) {
  const own = row.querySelector(".own");
  const controls = listControls(row);
  const refused = controls.find((control) => control.name === reply.field);
  for (const control of controls) control.setAttribute("aria-invalid", control === refused);
  own.open = true;
  showProblem(row, reply.message, refused?.closest(".answer-field") ?? own.querySelector(".buttons").previousElementSibling);
  if (row === current) openFields(refused ?? controls.find((control) => control === document.activeElement));
}

function openFields(wanted) {
  const own = current.querySelector(".own");
  wantsFields = isChanging(current);
  if (!own || wantsFields) return;
  own.open = true;
  const field = wanted ?? own.querySelector(`.differs :is(${CONTROLS})`) ?? own.querySelector(CONTROLS);
  field.focus({ preventScroll: true });
  if (field.matches("input")) field.select(); // what it has is there to be replaced
  own.scrollIntoView({ block: "nearest" });
  field.scrollIntoView({ block: "nearest" });
}

function isChanged(control) {
  if (control.type === "checkbox") return control.checked !== control.defaultChecked;
  if (control.matches("select")) return control.value !== (control.querySelector("[selected]")?.value ?? "");
  return control.value !== control.defaultValue;
}

const hasChanges = (row) => listControls(row).some(isChanged);

function showEdited(row, isEdited) {
  if (isEdited) edited.add(row);
  else edited.delete(row);
  row.classList.toggle("edited", isEdited);
  links.get(row).classList.toggle("edited", isEdited);
  const count = listUnsaved().length;
  byId("unsaved").hidden = !count;
  byId("unsaved").textContent = `${count} not saved: show`;
}

function noteEdit(form) {
  // A date control takes 27 for the year 0027.
  for (const date of form.querySelectorAll("[type=date]")) date.setCustomValidity(date.validity.rangeUnderflow ? "Write the year with four digits." : "");
  const row = form.closest("article");
  showEdited(row, hasChanges(row));
}

function discardEdit(form) {
  const row = form.closest("article");
  const before = beforeTyping.get(row);
  // An answer that may have been saved after all cannot be discarded.
  if (before && failed.has(row) && !unconfirmed.has(row)) {
    failed.delete(row);
    row.dataset.state = before.state;
    links.get(row).querySelector(".row-answer").replaceWith(before.label);
    for (const control of form.querySelectorAll(CONTROLS)) control.removeAttribute("aria-invalid");
    showProblem(row, "");
    showLast(`${row.dataset.name}:`, "changes discarded");
  }
  form.reset();
  noteEdit(form);
  openFields(); // the button that had the focus is gone
}

function showState(row, state, label, problem = "") {
  row.dataset.state = state;
  overtaken.delete(row);
  if (state === "failed") failed.add(row);
  else failed.delete(row);
  if (state === "saved") unconfirmed.delete(row);
  const text = { saving: "saving…", saved: label, failed: "not saved" }[state];
  const tone = { saving: "", saved: "good", failed: "bad" }[state];
  Object.assign(links.get(row).querySelector(".row-answer"), { className: `row-answer ${tone}`, textContent: text });
  showProblem(row, problem);
  if (row === answered.at(-1)) showLast(`${row.dataset.name}:`, text);
  showEdited(row, state === "failed" && hasChanges(row));
}

function markSent(row, sent) {
  for (const button of row.querySelectorAll(".choice")) button.classList.toggle("sent", button === sent);
}

function queueAnswer(form, submitter) {
  const row = form.closest("article");
  const button = submitter?.closest(".choice");
  if (isPaused(row)) return showLast(`${row.dataset.name}:`, "That answer was not taken.");
  if (isChanging(row) || (button && readingTimer !== null)) {
    if (button) showLast(`${row.dataset.name}:`, "That answer came before the row was ready. Give it again.");
    // Waiting anew lets a whole word or number pass, if it is typed here by mistake.
    return startReading();
  }
  const fields = new URLSearchParams(new FormData(form));
  if (button) fields.set(button.name, button.value);
  const label = button?.dataset.label ?? "saved"; // the server says what it has made of a typed answer
  if (button) beforeTyping.delete(row);
  else if (!failed.has(row)) beforeTyping.set(row, { state: row.dataset.state ?? "", label: links.get(row).querySelector(".row-answer").cloneNode(true) });
  const waitsForReply = !button || isCutOff;
  queue.push({ row, button, fields, label, waitsForReply, url: form.action });
  if (answered.includes(row)) answered.splice(answered.indexOf(row), 1);
  answered.push(row);
  byId("back").hidden = false;
  markSent(row, button);
  showState(row, "saving", label);
  if (waitsForReply) showReadiness();
  else moveOn();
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
    isCutOff = !reply.status; // every reply of the server has one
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
async function sendAnswer({ fields, url }) {
  const body = new URLSearchParams(fields);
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
    return { isUnconfirmed: true, message: `The server did not confirm this answer, so it may not be saved. Try to give it again.${RESTART_HINT}` };
  }
}

function showReply({ row, button, label, waitsForReply }, reply) {
  if (reply.status === "done") {
    for (const other of new Set([...listRows(), ...answered])) {
      if (!areEqual(other, row)) continue;
      outdated.set(other, reply);
      showState(other, "saved", label);
    }
    if (waitsForReply && row === current) moveOn();
    else if (outdated.has(current)) reloadRow(current);
    if (!button) reloadRow(row);
  } else {
    if (reply.isUnconfirmed) unconfirmed.add(row);
    markSent(row, null);
    showState(row, "failed", label, reply.message);
    if (!button) showRefusedField(row, reply);
    else if (wantsFields) openFields();
    if (reply.status && !reply.field) reloadRefusedRow(row, button);
  }
  showReadiness();
  showSkippedCheck();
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
  if (dropped[0]?.button) moveTo(dropped[0].row);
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

function describeUnsaved() {
  const formatNames = (rows) => new Intl.ListFormat("en").format(rows.map((row) => row.dataset.name.toLowerCase()));
  const lacking = listUnsaved().filter((row) => !unconfirmed.has(row));
  const doubtful = listUnsaved().filter((row) => unconfirmed.has(row));
  const sentences = [];
  if (lacking.length) sentences.push(`The file will lack your answer to ${formatNames(lacking)}, because it is not saved.`);
  if (doubtful.length) sentences.push(`The server has not confirmed your answer to ${formatNames(doubtful)}, so the file may lack it.`);
  if (sentences.length) sentences.push("Save your answer, or press Download once more to get the file as it is.");
  return sentences.join(" ");
}

// Fetching it keeps the page, and with it the answers that are not saved, if it is refused.
async function download(form) {
  const alert = form.querySelector("[role=alert]");
  await sending; // the file has to have those answers
  const warning = describeUnsaved();
  const isWarned = alert.textContent === warning;
  alert.textContent = warning;
  if (warning && !isWarned) return;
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
  if (key === "a") return current.querySelector(".choice[data-leading]");
  if (key === "t") return current.querySelector(".own > summary");
  if (key === "u") return byId("back").hidden ? null : byId("back");
  if (key === "s") return byId("list-random");
  return /^[1-9]$/.test(key) ? current.querySelector(`.choice[data-position="${key}"]`) : null;
}

function explainUnusedKey(key) {
  const { name, status } = current.dataset;
  // Once the server has stopped, every button is disabled, and page.js says why.
  if (!name || hasServerStopped() || !/^[0-9at]$/.test(key)) return;
  const isFixed = status === "known" && !current.querySelector(".choice:not([data-known])");
  showLast(`${name}:`, isFixed ? "Its known answer comes from your file, and cannot be changed here." : `The key ${key} does nothing on this row.`);
}

document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || event.isComposing || unlock?.open || byId("download").open) return;
  const own = event.target.closest(".own");
  if (event.key === "Escape") {
    if (own) own.open = false;
    moveTo(current);
  }
  // Unlike a text field, a list does not submit its form on Enter.
  if (event.key === "Enter" && event.target.matches(".own select[name=text]")) {
    event.preventDefault();
    own.querySelector("button.main").click();
  }
  if (event.target.closest("input, select, textarea")) return;
  const step = { j: 1, ArrowRight: 1, k: -1, ArrowLeft: -1 }[event.key];
  if (event.repeat && !step) return;
  const control = findControl(event.key);
  if (!step && (!control || control.disabled)) return explainUnusedKey(event.key);
  event.preventDefault();
  if (step) moveBy(step);
  else if (event.key === "t") openFields();
  else control.click();
});

document.addEventListener("submit", (event) => {
  const form = event.target;
  if (form.closest("#cards")) queueAnswer(form, event.submitter);
  else if (form.closest("#download")) download(form);
  else if (form.id === "search") loadList(`${form.action}?${new URLSearchParams(new FormData(form))}`);
  else return;
  event.preventDefault();
});

document.addEventListener("input", (event) => {
  if (event.target.closest(".own")) noteEdit(event.target.form);
});

document.addEventListener("click", (event) => {
  if (event.target.matches(".own .discard")) return discardEdit(event.target.form);
  // The second half of a double click would answer the next row, which nobody has read yet.
  if (event.target.closest(".choice") && event.detail > 1) return event.preventDefault();
  if (event.target.closest(".own:not([open]) > summary")) {
    event.preventDefault();
    return openFields();
  }
  const link = event.target.closest("a");
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
  if (link.closest("#rows")) moveTo(listRows().find((row) => links.get(row).contains(link)));
  else if (link.id === "back" && answered.length) goBack();
  else if (link.id === "back" || "load" in link.dataset) loadList(link.href);
  else if (link.closest("#skipped")) moveTo(byId(link.dataset.row));
  else if (link.id === "skip") moveBy(1);
  else if (link.id === "more") loadMoreRows();
  else return;
  event.preventDefault();
});
byId("unsaved").addEventListener("click", () => {
  const rows = listUnsaved();
  moveTo(rows[(rows.indexOf(current) + 1) % rows.length]);
  if (edited.has(current)) openFields();
});
addEventListener("popstate", returnToVisit);
addEventListener("beforeunload", (event) => (queue.length || listUnsaved().length) && event.preventDefault());

pairLinks(document);
show(listRows()[0] ?? byId("end"));
history.scrollRestoration = "manual"; // the row has to be in view
history.replaceState(describeVisit(), "");
