// Appends new lines to a list of logs or events.
const feed = document.getElementById("feed");
const { feed: address } = document.getElementById("main").dataset;
// Maximum number of lines. The oldest are dropped.
const MAX_LINES = 3000;
let events = null;
// Timestamp of the newest line, in nanoseconds. All timestamps have the same length, so they compare as strings.
let newest = feed.lastElementChild?.dataset.at;

// Inserts a line by its timestamp. Lines of different tasks arrive out of order, and some arrive twice.
const place = (line) => {
    let last = feed.lastElementChild;
    while (last && last.dataset.at > line.dataset.at) last = last.previousElementSibling;
    for (let peer = last; peer?.dataset.at === line.dataset.at; peer = peer.previousElementSibling)
        if (peer.textContent === line.textContent) return;
    if (last) last.after(line);
    else feed.prepend(line);
};

const add = (event) => {
    newest = event.lastEventId;
    // Scroll only if the user is at the bottom.
    const follows = feed.scrollHeight - feed.scrollTop - feed.clientHeight < 50;
    const fresh = document.createElement("template");
    fresh.innerHTML = JSON.parse(event.data).html;
    for (const line of [...fresh.content.children]) place(line);
    while (feed.childElementCount > MAX_LINES) feed.firstElementChild.remove();
    if (follows) feed.scrollTop = feed.scrollHeight;
};

const pause = document.createElement("button");
pause.textContent = "Pause";
pause.ariaPressed = "false";

// Disconnects while the page is hidden or paused, and fetches the missed lines on reconnecting.
const follow = () => {
    const wanted = !document.hidden && pause.ariaPressed === "false";
    if (wanted === Boolean(events)) return;
    events?.close();
    events = null;
    if (!wanted) return;
    const from = new URL(address, location.href);
    if (newest) from.searchParams.set("since", newest);
    events = new EventSource(from);
    showConnectionState(events);
    events.addEventListener("lines", add);
    events.addEventListener("over", () => {
        events.close();
        location.reload();
    });
};

pause.addEventListener("click", () => {
    pause.ariaPressed = String(pause.ariaPressed === "false");
    follow();
});
feed.before(pause);
feed.scrollTop = feed.scrollHeight;
document.addEventListener("visibilitychange", follow);
follow();
