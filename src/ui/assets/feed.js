// Lets a list of lines grow: of logs, or of events.
const feed = document.getElementById("feed");
const { feed: address } = document.getElementById("main").dataset;
// The browser holds no more; the oldest go.
const MOST = 3000;
let events = null;
// When the newest line was written, in nanoseconds: all such numbers have as many digits.
let newest = feed.lastElementChild?.dataset.at;

// Lines of different tasks come out of order, and some come twice.
const place = (line) => {
    let last = feed.lastElementChild;
    while (last && last.dataset.at > line.dataset.at) last = last.previousElementSibling;
    for (let twin = last; twin?.dataset.at === line.dataset.at; twin = twin.previousElementSibling)
        if (twin.textContent === line.textContent) return;
    if (last) last.after(line);
    else feed.prepend(line);
};

const add = (event) => {
    newest = event.lastEventId;
    // Whoever reads further up is left there.
    const follows = feed.scrollHeight - feed.scrollTop - feed.clientHeight < 50;
    const fresh = document.createElement("template");
    fresh.innerHTML = JSON.parse(event.data).html;
    for (const line of [...fresh.content.children]) place(line);
    while (feed.childElementCount > MOST) feed.firstElementChild.remove();
    if (follows) feed.scrollTop = feed.scrollHeight;
};

const pause = document.createElement("button");
pause.textContent = "Pause";
pause.ariaPressed = "false";

// What is written meanwhile is asked for later: nothing is held for a page that nobody sees.
const follow = () => {
    const wanted = !document.hidden && pause.ariaPressed === "false";
    if (wanted === Boolean(events)) return;
    events?.close();
    events = null;
    if (!wanted) return;
    const from = new URL(address, location.href);
    if (newest) from.searchParams.set("since", newest);
    events = new EventSource(from);
    tell(events);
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
