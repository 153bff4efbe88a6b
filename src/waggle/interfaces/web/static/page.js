"use strict";
// Every page works without this script. It adds keyboard shortcuts and live updates.

const queryAll = (selector, within = document) => [...within.querySelectorAll(selector)];

// Each item that takes a decision has a tabindex, and j and k move between them. A button's shortcut
// works only within the current item, and no item is current until the user moves to one.
const items = queryAll("main [tabindex]:not(.row-scroll)");
let current = -1;
const setCurrent = (index) => {
  items[current]?.removeAttribute("aria-current");
  current = index;
  items[current].setAttribute("aria-current", "true");
};
// A row of the inbox keeps its buttons folded until a key needs them.
const unfold = (item) => item?.querySelector(":scope > .more-actions")?.setAttribute("open", "");
const isFoldedAway = (item) => item.parentElement.closest("details:not([open])") && !item.matches("summary");
function moveBy(step) {
  const ahead = step > 0 ? items.slice(current + 1) : items.slice(0, Math.max(current, 1)).reverse();
  const target = ahead.find((item) => !isFoldedAway(item));
  if (!target) return;
  queryAll(".more-actions[open]").forEach((element) => (element.open = false));
  unfold(target);
  target.focus();
}
function pressKey(key) {
  const control = items[current]?.querySelector(`[data-key="${CSS.escape(key)}"]`);
  if (control?.closest(".more-actions")) unfold(items[current]);
  control?.click();
  return Boolean(control);
}
function closeInnermost() {
  const popups = queryAll(".popup[open]");
  for (const element of popups.length ? popups : queryAll("details[open][name]")) element.open = false;
  if (popups.length) items[current]?.focus();
}
// Showing the shortcuts moves the buttons, so a pressed one would slip away before it is released.
let isPressed = false;
for (const type of ["mousedown", "mouseup", "dragend"]) document.addEventListener(type, () => (isPressed = type === "mousedown"));
items.forEach((item, i) => {
  item.addEventListener("focusin", () => isPressed || setCurrent(i));
  item.addEventListener("click", () => setCurrent(i));
});
document.addEventListener("keydown", (event) => {
  if (event.key === "Escape") closeInnermost();
  if (event.ctrlKey || event.metaKey || event.altKey || event.repeat) return;
  if (event.target.closest("input:not([type=checkbox]), select, textarea")) return;
  const step = { j: 1, k: -1 }[event.key];
  if (step) moveBy(step);
  if (step || pressKey(event.key) || event.key === "/") event.preventDefault();
  if (event.key === "/") document.getElementById("find")?.focus();
});

// Focus the first field of a form when it opens, or else its button, so that Enter confirms.
document.addEventListener("toggle", ({ target }) => {
  if (target.open && target.matches(".popup")) target.querySelector("input:not([type=hidden], [hidden]), textarea, button")?.focus();
}, true);

document.addEventListener("click", ({ target }) => {
  if (target.matches("[data-cancel]")) closeInnermost();
  if (!target.closest(".menu")) document.querySelector(".menu[open]")?.removeAttribute("open");
});

// One form serves several decisions, and only a rejection needs a reason.
for (const button of queryAll("#decision button")) {
  button.addEventListener("click", () => (button.form.reason.required = "needsReason" in button.dataset));
}

// "Select all" needs this script, so it starts out hidden.
for (const selectAll of queryAll("[data-selects]")) {
  const checkboxes = queryAll(`input[type=checkbox][form="${selectAll.dataset.selects}"]`);
  selectAll.closest("label").hidden = false;
  selectAll.addEventListener("change", () => checkboxes.forEach((checkbox) => (checkbox.checked = selectAll.checked)));
  for (const checkbox of checkboxes) {
    checkbox.addEventListener("change", () => {
      selectAll.checked = checkboxes.every((other) => other.checked);
      selectAll.closest("details").open = true; // a key can select a row while the form is folded
    });
  }
}

// Reload when the submitted form's action ends, unless that would discard the user's input.
const submitted = new URLSearchParams(location.search).get("action");
let edited = false;
document.addEventListener("input", ({ target }) => (edited ||= !target.closest(".read")));

// Load a folded diff, or more of one of its files, in place of the link to it.
document.addEventListener("click", async (event) => {
  const link = event.target.closest("a[data-loads]");
  if (!link || event.ctrlKey || event.metaKey || event.shiftKey) return;
  event.preventDefault();
  if (link.ariaBusy) return;
  link.ariaBusy = "true";
  const selector = link.dataset.loads === "diff" ? ".whole-diff" : ".diff-file";
  const text = await fetch(link.href).then((response) => response.text()).catch(() => "");
  const fresh = new DOMParser().parseFromString(text, "text/html").querySelector(selector);
  link.ariaBusy = null;
  if (!fresh) location.assign(link.href); // that page says what went wrong
  else if (link.dataset.loads === "part") link.replaceWith(...queryAll(":scope > :not(.file-name)", fresh));
  else link.closest(selector).replaceWith(fresh);
});

// Show a test cell's tooltip text immediately. The arrow keys move through the cells of a row.
const selectCell = (cell) => {
  const caption = document.getElementById("test-caption");
  if (!cell || !caption) return;
  for (const element of queryAll(".matrix .at")) element.classList.remove("at");
  cell.classList.add("at");
  caption.textContent = cell.querySelector("title").textContent;
};
document.addEventListener("pointerover", (event) => selectCell(event.target.closest(".matrix rect")));
document.addEventListener("keydown", (event) => {
  const step = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
  const cells = step && event.target.matches("tr") ? queryAll(".matrix rect", event.target) : [];
  if (!cells.length) return;
  const selected = cells.findIndex((element) => element.classList.contains("at"));
  selectCell(cells[Math.max(0, Math.min(selected + step, cells.length - 1))]);
  event.preventDefault();
});

// Replace only the list of running applications, so that nothing that the user has typed is lost.
let trialsVersion = null;
async function refreshTrials(version) {
  if (version === trialsVersion || !document.querySelector(".trial.running")) return;
  trialsVersion = version;
  const response = await fetch(location.href).catch(() => null);
  const fresh = new DOMParser().parseFromString(await response?.text(), "text/html").getElementById("trials");
  if (fresh && version === trialsVersion) document.getElementById("trials").replaceWith(fresh);
}

// Append to the transcript of a running agent, and replace its changes, unless that would move what
// the user is reading.
const PASSAGES_MAX = 2000;
const isSelecting = (element) => !getSelection().isCollapsed && getSelection().containsNode(element, true);
function followCard(card) {
  const [output, changes, newer] = queryAll(".output, .so-far, .newer", card);
  const isAtEnd = () => output.scrollHeight - output.scrollTop - output.clientHeight < 4 && !isSelecting(output);
  let commit = changes.dataset.commit;
  let isLoading = false;
  let isStale = false;
  async function loadNews() {
    isStale = isLoading;
    if (isLoading || (output.children.length > PASSAGES_MAX && !isAtEnd())) return;
    isLoading = true;
    const url = `${card.dataset.follow}?offset=${output.dataset.offset}&commit=${commit}`;
    const text = await fetch(url).then((response) => response.text()).catch(() => "");
    const [passages, diff] = queryAll(".output, .so-far", new DOMParser().parseFromString(text, "text/html"));
    isLoading = false;
    if (!diff) return;
    const follows = isAtEnd();
    output.dataset.offset = passages.dataset.offset;
    output.append(...passages.children);
    while (follows && output.children.length > PASSAGES_MAX) output.firstElementChild.remove();
    if (follows) output.scrollTop = output.scrollHeight;
    if (diff.dataset.commit !== commit) {
      commit = diff.dataset.commit;
      newer.onclick = () => {
        changes.replaceChildren(...diff.childNodes);
        newer.hidden = true;
      };
      if (changes.scrollTop || changes.matches(":hover") || isSelecting(changes)) newer.hidden = false;
      else newer.onclick();
    }
    if (isStale) loadNews();
  }
  output.scrollTop = output.scrollHeight;
  document.addEventListener("numbers", loadNews);
  output.addEventListener("scrollend", () => output.children.length > PASSAGES_MAX && loadNews());
}
queryAll("[data-follow]").forEach(followCard);

// An agent that starts later gets its card at the end of the page, where it moves nothing.
const hasCard = (key) => document.querySelector(`[data-running="${CSS.escape(key)}"]`);
let isAddingCards = false;
async function addCards(update) {
  const task = document.querySelector("[data-agents-of]")?.dataset.agentsOf;
  if (!task || isAddingCards || Object.keys(update).every((key) => !key.startsWith(`${task}-`) || hasCard(key))) return;
  isAddingCards = true;
  const text = await fetch(location.pathname).then((response) => response.text()).catch(() => "");
  isAddingCards = false;
  const fresh = new DOMParser().parseFromString(text, "text/html");
  const cards = queryAll(".working [data-running]", fresh).filter((element) => !hasCard(element.dataset.running)).map((element) => element.closest(".card"));
  if (!cards.length) return;
  const group = fresh.querySelector(".working");
  group.replaceChildren(...cards);
  document.querySelector("main").append(group.previousElementSibling, group); // with its style sheet
  queryAll("[data-follow]", group).forEach(followCard);
  document.body.dataset.live = fresh.body.dataset.live;
  subscribe();
}

// A race with a lead plans its runs in rounds, so its timeline gains lanes.
const hasLane = (slot) => document.querySelector(`[data-lane="${CSS.escape(slot)}"]`);
let isAddingLanes = false;
async function addLanes(update) {
  const lanes = document.querySelector(".lanes tbody");
  const slots = Object.keys(update).flatMap((key) => key.match(/^\d+(?=-state$)/) ?? []);
  if (!lanes || isAddingLanes || slots.every(hasLane)) return;
  isAddingLanes = true;
  const text = await fetch(location.pathname).then((response) => response.text()).catch(() => "");
  isAddingLanes = false;
  const fresh = queryAll("[data-lane]", new DOMParser().parseFromString(text, "text/html")).filter((row) => !hasLane(row.dataset.lane));
  lanes.append(...fresh);
  // An update that arrived meanwhile has missed these lanes. A new subscription repeats it.
  if (fresh.length) subscribe();
}

// Only a visible page subscribes, because a browser allows just six connections for each host.
const live = document.getElementById("live");
let source = null;
let failures = 0;
function showState(text, tone = "") {
  if (live.textContent !== text) live.textContent = text;
  live.className = `live ${tone}`;
}
function applyUpdate(update) {
  failures = 0;
  showState(update.state.text, update.state.tone);
  live.dataset.connected = "";
  document.title = (update.needed ? `(${update.needed}) ` : "") + document.body.dataset.title;
  for (const element of queryAll("[data-number]")) {
    if (element.dataset.number in update) element.textContent = update[element.dataset.number] || "";
  }
  for (const element of queryAll("[data-running]")) {
    if (element.dataset.running in update) element.dataset.seen = "";
    const text = update[element.dataset.running] ?? "no longer running";
    if ("seen" in element.dataset && element.textContent !== text) element.textContent = text;
  }
  addCards(update);
  addLanes(update);
  for (const element of queryAll("[data-set]")) {
    const [attribute, name] = element.dataset.set.split(" "); // for example, an SVG path
    if (name in update) element.setAttribute(attribute, update[name]);
  }
  for (const action of queryAll("[data-action]")) {
    const seconds = update.actions[action.dataset.action];
    if (seconds !== undefined) action.querySelector("[data-seconds]").textContent = seconds;
    else if (action.dataset.action === submitted && !edited) location.reload();
    else action.querySelector("a").textContent = "Finished: show the result";
  }
  refreshTrials(update.trials);
  const { mark, needed } = document.body.dataset;
  document.getElementById("news").hidden = `${update.mark} ${update.needed}` === `${mark} ${needed}`;
  // The heading of the inbox follows the count, but its list stays as it was loaded.
  document.getElementById("outdated-list")?.toggleAttribute("hidden", `${update.needed}` === needed);
  document.dispatchEvent(new CustomEvent("numbers", { detail: update }));
}
// A phone loses its connection often, and its sign-in outlasts the server, so it keeps trying.
const RECONNECT_MS = 3000;
let reconnectTimer;
async function reconnect() {
  source.close();
  const response = await fetch("/static/icon.svg", { method: "HEAD" }).catch(() => null);
  if (response?.status === 401) showState("signed out");
  else reconnectTimer = setTimeout(subscribe, RECONNECT_MS);
}
function subscribe() {
  clearTimeout(reconnectTimer);
  source?.close();
  source = document.hidden ? null : new EventSource(document.body.dataset.live);
  if (!source) return;
  source.onmessage = (event) => applyUpdate(JSON.parse(event.data));
  source.onerror = () => {
    delete live.dataset.connected;
    showState("offline");
    if ("public" in document.body.dataset) return reconnect();
    if (++failures < 5) return;
    source.close(); // Never send the secret URL to the next process on this port.
    showState("public" in document.body.dataset ? "server stopped: run `waggle web` again" : "server stopped: run `waggle web` again, and open its new link");
    for (const element of queryAll("form button")) element.disabled = true;
  };
}
document.addEventListener("visibilitychange", subscribe);
subscribe();
