// Follows what changes, one part of the page at a time, and finds things while their names are typed; "/" begins that.
// Everything else works without it.
"use strict";

const main = document.getElementById("main");
const link = document.getElementById("link");
let events = null;
// What the page shows, as the manager calls it.
let seen = null;
// Parts that have changed and are not put in yet.
const waiting = new Map();

// What a link or field is known by in the part that takes the place of another.
const sign = (element) => {
    const name = ["href", "name", "id"].find((name) => element.hasAttribute(name));
    return name && `${element.localName}[${name}="${CSS.escape(element.getAttribute(name))}"]`;
};

// Which task it is, and how it does. The address is taken as it is written: what is in a template has no other.
const shown = (task) => `${task.getAttribute("href")} ${task.textContent}`;

// Keeps the focus where it was, and marks tasks that came or changed. False while somebody is selecting text there.
const put = (id, html) => {
    const place = document.getElementById(id);
    if (!place) return true;
    const selection = getSelection();
    if (!selection.isCollapsed && selection.containsNode(place, true)) return false;
    const focused = place.contains(document.activeElement) && sign(document.activeElement);
    const known = new Set([...main.querySelectorAll(".tasks a")].map(shown));
    const fresh = document.createElement("template");
    fresh.innerHTML = html;
    for (const task of fresh.content.querySelectorAll(".tasks a"))
        task.classList.toggle("came", !known.has(shown(task)));
    if (id === "parts") place.replaceChildren(fresh.content);
    else place.replaceWith(fresh.content);
    if (focused) main.querySelector(focused)?.focus({ preventScroll: true });
    return true;
};

const flush = () => {
    for (const [id, html] of waiting) if (put(id, html)) waiting.delete(id);
};

const change = (event) => {
    const { id, html } = JSON.parse(event.data);
    seen = event.lastEventId;
    // What comes later is put in later.
    if (id === "parts") waiting.clear();
    waiting.delete(id);
    waiting.set(id, html);
    flush();
};

// Says below the page whether the manager still tells what it should; lists that grow use it, too.
const tell = (events) => {
    events.onopen = () => (link.textContent = "");
    events.onerror = () =>
        (link.textContent =
            events.readyState === EventSource.CLOSED
                ? "This page does not follow any more: load it anew."
                : "This manager does not answer: what you see may be old.");
};

const follow = () => {
    if (events || document.hidden || !main.dataset.live) return;
    const from = new URL(main.dataset.live, location.href);
    if (seen) from.searchParams.set("seen", seen);
    events = new EventSource(from);
    tell(events);
    events.addEventListener("part", change);
    events.addEventListener("over", () => {
        events.close();
        location.reload();
    });
};

// Browsers open few connections to one place, and a page that nobody sees need not have one of them.
const rest = () => {
    events?.close();
    events = null;
};

document.addEventListener("selectionchange", flush);
document.addEventListener("visibilitychange", () => (document.hidden ? rest() : follow()));
document.addEventListener("keydown", (event) => {
    const writes = event.target.closest("input, select, textarea");
    if (event.key !== "/" || writes || event.ctrlKey || event.altKey || event.metaKey) return;
    event.preventDefault();
    field?.focus();
});

// What has in its name what is typed; the arrows lead there.
const field = document.getElementById("find");
const found = document.getElementById("found");
let searches = 0;
field?.addEventListener("input", async () => {
    const search = ++searches;
    const from = new URL(field.form.action);
    from.searchParams.set("q", field.value);
    from.searchParams.set("list", "1");
    const answer = field.value.trim() && (await fetch(from));
    const html = answer.ok ? await answer.text() : "";
    // Another answer may have been quicker.
    if (search === searches) found.innerHTML = html;
});
field?.form.addEventListener("keydown", (event) => {
    if (event.key === "Escape") found.replaceChildren();
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!step) return;
    event.preventDefault();
    const all = [field, ...found.querySelectorAll("a")];
    all[all.indexOf(document.activeElement) + step]?.focus();
});
follow();
