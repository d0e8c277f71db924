// Applies live updates, one part of the page at a time, searches as the user types ("/" focuses the search field), labels
// the cells of tables for narrow screens, and guards forms. Everything else works without this script.
"use strict";

const main = document.getElementById("main");
const link = document.getElementById("link");
let events = null;
// The manager's digest of the content that the page shows.
let seen = null;
// Updated parts that are not applied yet.
const waiting = new Map();

// Returns a selector that finds the same link or field after its part is replaced.
const selectorOf = (element) => {
    const name = ["href", "name", "id"].find((name) => element.hasAttribute(name));
    return name && `${element.localName}[${name}="${CSS.escape(element.getAttribute(name))}"]`;
};

// Identifies a task and its state. Reads the raw attribute, because links in a template have no base URL.
const shown = (task) => `${task.getAttribute("href")} ${task.textContent}`;

// Gives each cell the heading of its column. On a narrow screen, the style sheet then shows each row as a block.
const labelCells = (root) => {
    for (const table of root.querySelectorAll("table")) {
        const headings = [...table.querySelectorAll("thead th")].map((heading) => heading.textContent);
        for (const cell of table.querySelectorAll("td"))
            if (cell.textContent.trim()) cell.dataset.label = headings[cell.cellIndex] ?? "";
        table.classList.add("labelled");
    }
};

// Replaces a part, keeps the focus and highlights new or changed tasks. Returns false while text in it is selected.
const put = (id, html) => {
    const place = document.getElementById(id);
    if (!place) return true;
    const selection = getSelection();
    if (!selection.isCollapsed && selection.containsNode(place, true)) return false;
    const focused = place.contains(document.activeElement) && selectorOf(document.activeElement);
    const known = new Set([...main.querySelectorAll(".tasks a")].map(shown));
    const fresh = document.createElement("template");
    fresh.innerHTML = html;
    labelCells(fresh.content);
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
    // Apply updates in the order in which they arrived.
    if (id === "parts") waiting.clear();
    waiting.delete(id);
    waiting.set(id, html);
    flush();
};

// Shows the state of an event stream's connection at the bottom of the page. feed.js uses it too.
const showConnectionState = (events) => {
    events.onopen = () => (link.textContent = "");
    events.onerror = () =>
        (link.textContent =
            events.readyState === EventSource.CLOSED
                ? "Live updates have stopped. Reload the page."
                : "This manager is not responding. The page may be out of date.");
};

const follow = () => {
    if (events || document.hidden || !main.dataset.live) return;
    const from = new URL(main.dataset.live, location.href);
    if (seen) from.searchParams.set("seen", seen);
    events = new EventSource(from);
    showConnectionState(events);
    events.addEventListener("part", change);
    events.addEventListener("over", () => {
        events.close();
        location.reload();
    });
};

// Browsers limit the connections per host, so a hidden page releases its connection.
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

// Searches by name as the user types. The arrow keys move through the results.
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
    // Ignore the response if a newer request has been sent.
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

// Sends a form with long texts only within a session, so that they are not lost to the sign-in page.
let checkedForm = null;
let isChecking = false;
main.addEventListener("submit", async (event) => {
    const form = event.target;
    const token = form.querySelector("[name=token]");
    if (!token || !form.querySelector("textarea") || form === checkedForm) return;
    event.preventDefault();
    if (isChecking) return;
    isChecking = true;
    const answer = await fetch("/page/session").catch(() => null);
    // A new session has another token.
    if (answer?.ok) token.value = await answer.text().catch(() => token.value);
    isChecking = false;
    link.textContent = "";
    if (!answer) {
        link.textContent = "This manager is not responding, so nothing was sent. Try again.";
    } else if (answer.status === 401) {
        const signIn = Object.assign(document.createElement("a"), { href: "/page/login", target: "_blank" });
        signIn.textContent = "Sign in again in another tab";
        link.append("Your session has ended, so nothing was sent. ", signIn, ", and then submit this form again.");
    } else if (event.submitter?.isConnected !== false) {
        // Otherwise an edit in the meantime has removed the button.
        checkedForm = form;
        form.requestSubmit(event.submitter);
        checkedForm = null;
    }
});
labelCells(main);
follow();
