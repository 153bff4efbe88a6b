"use strict";
// Remembers in this browser which changes were read. The server never learns it.
{
  const STORAGE_KEY = "waggle read changes";
  const REMEMBERED_MAX = 1000;
  const cards = [...document.querySelectorAll("[data-read]")];
  const findBox = (card) => card.querySelector(".read input");
  const findLink = (card) => document.querySelector(`.rail [href="#${card.id}"]`);

  // A browser can refuse storage, and the marks then last until the page is loaded again.
  function loadMarks() {
    try {
      return new Set(JSON.parse(localStorage.getItem(STORAGE_KEY)));
    } catch {
      return new Set();
    }
  }
  function saveMark(card) {
    const marks = loadMarks();
    if (findBox(card).checked) marks.add(card.dataset.read);
    else marks.delete(card.dataset.read);
    try {
      localStorage.setItem(STORAGE_KEY, JSON.stringify([...marks].slice(-REMEMBERED_MAX)));
    } catch {}
  }
  function showProgress() {
    const read = cards.filter((card) => findBox(card).checked);
    for (const card of cards) findLink(card).classList.toggle("is-read", read.includes(card));
    for (const warning of document.querySelectorAll("[data-unread]")) warning.hidden = read.some((card) => card.dataset.read === warning.dataset.unread);
    document.getElementById("read-count").textContent = `${read.length} of ${cards.length} read`;
  }
  function moveToUnread(card) {
    const next = cards.slice(cards.indexOf(card)).find((other) => !findBox(other).checked) ?? card;
    next.focus({ preventScroll: true });
    next.scrollIntoView();
  }

  const marks = loadMarks();
  for (const card of cards) {
    findBox(card).checked = marks.has(card.dataset.read);
    findBox(card).addEventListener("change", () => {
      saveMark(card);
      showProgress();
      if (findBox(card).checked) moveToUnread(card);
    });
  }
  if (cards.length) showProgress();
}
