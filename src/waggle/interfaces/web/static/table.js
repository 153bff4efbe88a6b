// Settles the rows of a table without a reload. The page's forms also work without this script.
//
// A key press acts on the current row and moves on immediately. Its decision joins a queue, which is
// sent in order. Rows are only ever appended, so each one stays where the person has seen it.

// A large table takes seconds to load while decisions are being saved, so loading starts early.
const ROWS_AHEAD_MIN = 30;
const OVERLAP_ROWS = 3;
const SEARCH_STEP_ROWS = 20; // less than a page, so that a search cannot jump over its goal
const list = document.getElementById("rows");
const end = document.getElementById("end");
const dock = document.getElementById("dock");
const unsaved = document.getElementById("unsaved");
const unlock = document.getElementById("unlock");
const queue = [];
let current = null;
let passphrase = "";
let isSending = false;
let isLoading = false;
let isPointing = false;
let firstUnseen = null;

const getNumber = (row) => row.dataset.numberInTable;
const listRows = (state) => [...list.querySelectorAll(`:scope > [data-state="${state}"]`)];
const announce = (text) => (document.getElementById("announcement").textContent = text);

// --- moving ---

function setCurrent(target) {
  current?.removeAttribute("aria-current");
  current = target;
  current.setAttribute("aria-current", "true");
}

function moveTo(target, { scroll = true } = {}) {
  setCurrent(target);
  target.tabIndex = -1;
  target.focus({ preventScroll: true });
  if (scroll) reveal(target);
  const position = target === end ? list.children.length : [...list.children].indexOf(target);
  if (list.children.length - position <= ROWS_AHEAD_MIN) loadMoreRows();
}

// The last row is followed by the end, or one more key press would change its decision.
const findNext = (row) => (row === end ? end : row.nextElementSibling ?? end);
const findPrevious = (row) => (row === end ? list.lastElementChild : row.previousElementSibling ?? row);

// Keep the previous row in view if there is room, so that its result can be seen.
function reveal(target) {
  const { top, bottom, height } = target.getBoundingClientRect();
  const room = innerHeight - dock.offsetHeight;
  const restingTop = Math.max(0, Math.min(room * 0.35, room - height));
  if (top < 0 || bottom > Math.max(room * 0.8, restingTop + height)) scrollBy(0, top - restingTop);
}

function isInView(row) {
  const { top, bottom } = row.getBoundingClientRect();
  return bottom > 0 && top < innerHeight - dock.offsetHeight - 40;
}

// Safari has no scroll anchoring, and other browsers may anchor to another row than the current one.
function keepInPlace(change) {
  const anchor = isInView(current) ? current : [...list.children].find(isInView) ?? current;
  const before = anchor.getBoundingClientRect().top;
  change();
  scrollBy(0, anchor.getBoundingClientRect().top - before);
}

async function loadMoreRows() {
  const more = document.getElementById("more");
  if (!more || isLoading || list.querySelector("button:disabled")) return;
  isLoading = true;
  const keepsSavedRows = list.dataset.list === "approved";
  const staying = [...list.children].filter((row) => keepsSavedRows || row.dataset.state !== "saved");
  const page = await fetchNewRows(new URL(more.href), staying.length - OVERLAP_ROWS);
  isLoading = false;
  const extent = document.getElementById("extent");
  if (!page) {
    extent.textContent = "The next rows could not be loaded.";
    return;
  }
  list.append(...page.rows);
  extent.textContent = page.extent;
  if (!page.hasMore) more.remove();
  // The person has yet to see the new rows, so only a further move makes one of them current.
  if (current === end && page.rows.length) waitAt(page.rows[0]);
}

// Return the rows that follow those on the page, or null on an error. Settled rows leave the server's
// list at any time, so only a reply that starts with a row from this page is known to skip none.
async function fetchNewRows(url, skip) {
  const firstSkip = Number(list.dataset.skip);
  url.searchParams.set("skip", firstSkip + Math.max(skip, 0));
  const response = await fetch(url).catch(() => null);
  const html = response?.ok && (await response.text().catch(() => ""));
  if (!html) return null;
  const page = new DOMParser().parseFromString(html, "text/html");
  for (const element of page.querySelectorAll("noscript")) element.remove();
  const known = new Set([...list.children].map((row) => row.dataset.task));
  const received = [...page.querySelectorAll("#rows > li")];
  if (skip > 0 && !known.has(received[0]?.dataset.task)) return fetchNewRows(url, skip - SEARCH_STEP_ROWS);
  const rows = received.filter((row) => !known.has(row.dataset.task));
  const hasMore = Boolean(page.getElementById("more"));
  if (hasMore && !rows.length) return fetchNewRows(url, Math.max(skip, 0) + SEARCH_STEP_ROWS);
  return { rows, hasMore, extent: page.getElementById("extent")?.textContent ?? "This is the end of the list." };
}

function waitAt(row) {
  firstUnseen = row;
  const text = "More rows were loaded. Press j to continue.";
  document.getElementById("progress").textContent = text;
  announce(text);
}

function moveBy(step) {
  const from = current === end ? firstUnseen : null;
  firstUnseen = null;
  showProgress();
  if (step > 0) moveTo(from ?? findNext(current));
  else moveTo(findPrevious(from ?? current));
}

// --- deciding ---

function showState(row, state, text) {
  keepInPlace(() => {
    const note = row.querySelector(".note");
    note.style.minHeight = `${note.offsetHeight}px`;
    note.textContent = text;
    row.dataset.state = state;
    showProgress();
  });
}

function showProgress() {
  const [saving, saved, failed] = ["saving", "saved", "failed"].map((state) => listRows(state).length);
  const parts = [saving && `Saving ${saving}…`, saved && `${saved} saved`];
  document.getElementById("progress").textContent = parts.filter(Boolean).join(" · ");
  unsaved.hidden = !failed;
  unsaved.textContent = `${failed} not saved: show`;
}

function markButtons(row, sent) {
  for (const button of row.querySelectorAll(".choice")) button.classList.toggle("sent", button === sent);
}

function queueDecision(form, submitter, { scroll }) {
  const row = form.closest("li");
  const button = submitter?.closest(".choice");
  const fields = new URLSearchParams(new FormData(form));
  if (button) fields.set(button.name, button.value);
  const label = button ? button.querySelector("b").textContent : fields.get("text");
  queue.push({ row, button, fields, label, url: form.action });
  markButtons(row, button);
  showState(row, "saving", `Saving: ${label}`);
  row.querySelector(".own")?.removeAttribute("open");
  moveTo(findNext(row), { scroll });
  sendQueue();
}

async function sendQueue() {
  if (isSending) return;
  isSending = true;
  while (queue.length && (passphrase || !unlock)) {
    const reply = await sendDecision(queue[0]);
    // The other decisions wait, as each would count as one more wrong guess.
    if (reply.needs_passphrase && unlock) {
      askForPassphrase(reply.message);
    } else {
      unlock?.close();
      showReply(queue.shift(), reply);
    }
  }
  isSending = false;
  if (queue.length && !unlock.open) askForPassphrase("");
}

// A decision whose reply was lost keeps its key, so that repeating it reports what became of it.
const unansweredKeys = new Map();
async function sendDecision({ row, fields, url }) {
  const identity = JSON.stringify([row.dataset.task, row.dataset.shown, fields.get("of"), fields.get("text")]);
  const key = unansweredKeys.get(identity) ?? crypto.getRandomValues(new Uint32Array(3)).join("-");
  unansweredKeys.set(identity, key);
  const body = new URLSearchParams(fields);
  body.set("key", key);
  body.set("shown", row.dataset.shown);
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
    return { message: "The server did not confirm this. Choose the answer again once it is reachable." };
  }
}

function showReply({ row, button, label }, reply) {
  const isSaved = reply.status === "done";
  if (isSaved) {
    row.dataset.shown = reply.shown;
    for (const other of row.querySelectorAll(".choice")) other.setAttribute("aria-pressed", other === button);
    Object.assign(row.querySelector(".pill"), { className: "pill done", textContent: "approved" });
  }
  if (queue.some((later) => later.row === row)) return; // a correction is on its way
  const text = isSaved ? `Saved: ${label}` : reply.message;
  markButtons(row, null);
  showState(row, isSaved ? "saved" : "failed", text);
  announce(`Row ${getNumber(row)}: ${text}`);
}

// --- the passphrase ---

// The dialog stays open until the server has accepted the passphrase, so that a second try is never
// typed into the rows, where its letters would accept answers.
function askForPassphrase(error) {
  passphrase = "";
  const input = unlock.querySelector("input");
  input.value = "";
  input.readOnly = false;
  unlock.querySelector("[role=alert]").textContent = error;
  if (!unlock.open) unlock.showModal();
  input.focus();
}

function dropQueue(event) {
  if (isSending) return event.preventDefault();
  const dropped = queue.splice(0);
  unlock.close();
  for (const decision of dropped) showReply(decision, { message: "Not saved: this needs your passphrase." });
  if (dropped.length) moveTo(dropped[0].row);
}

unlock?.addEventListener("submit", (event) => {
  event.preventDefault();
  const input = unlock.querySelector("input");
  if (input.readOnly) return;
  passphrase = input.value;
  input.readOnly = true;
  sendQueue();
});
unlock?.addEventListener("close", () => (unlock.querySelector("input").value = ""));
unlock?.addEventListener("cancel", dropQueue);
unlock?.querySelector("[type=button]").addEventListener("click", dropQueue);
// A browser can keep a page in memory for its back button.
addEventListener("pagehide", () => (passphrase = ""));

// --- input ---

function findControl(key) {
  if (key === "a") return current.querySelector(".choice.leading");
  if (key === "t") return current.querySelector(".own input[name=text]");
  return /^[1-9]$/.test(key) ? current.querySelectorAll(".choice")[key - 1] : null;
}

document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || event.isComposing || unlock?.open) return;
  const own = event.target.closest(".own");
  if (event.key === "Escape" && own) {
    own.open = false;
    moveTo(own.closest("li"));
  }
  if (event.target.closest("input")) return;
  const step = { j: 1, ArrowDown: 1, k: -1, ArrowUp: -1 }[event.key];
  const control = event.repeat ? null : findControl(event.key);
  if (!step && !control) return;
  event.preventDefault();
  if (step) moveBy(step);
  else if (!isInView(current)) moveTo(current); // nobody decides on a row that is out of sight
  else if (control.matches("input")) openField(control);
  else if (!control.disabled) queueDecision(control.form, control, { scroll: true });
});

function openField(input) {
  input.closest("details").open = true;
  input.focus();
  // A draft is there to be corrected, and an earlier try to be replaced.
  if (!input.defaultValue) input.select();
}

list.addEventListener("submit", (event) => {
  event.preventDefault();
  // After a click nothing scrolls, or the second half of a double click would hit the next row.
  queueDecision(event.target, event.submitter, { scroll: !isPointing });
});

document.addEventListener("pointerdown", () => (isPointing = true), true);
document.addEventListener("keydown", () => (isPointing = false), true);
for (const type of ["click", "focusin"]) {
  list.addEventListener(type, (event) => setCurrent(event.target.closest("li") ?? current));
}
unsaved.addEventListener("click", () => {
  const failed = listRows("failed");
  moveTo(failed[(failed.indexOf(current) + 1) % failed.length]);
});
document.getElementById("more")?.addEventListener("click", (event) => {
  event.preventDefault();
  loadMoreRows();
});
addEventListener("beforeunload", (event) => queue.length && event.preventDefault());

// Live counts can wrap onto another line, which would push the rows down.
const intro = document.querySelector(".intro");
let introHeight = intro.offsetHeight;
new ResizeObserver(() => {
  scrollBy(0, intro.offsetHeight - introHeight);
  introHeight = intro.offsetHeight;
}).observe(intro);

document.getElementById("controls").hidden = false;
setCurrent(list.firstElementChild);
