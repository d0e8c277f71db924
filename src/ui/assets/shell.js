// Puts a terminal on the page and connects it with a shell.
const box = document.getElementById("terminal");
const said = document.getElementById("said");

// The terminal writes styles of its own, and the page's policy lets only those pass that carry its number.
const create = document.createElement.bind(document);
document.createElement = (name, options) => {
    const element = create(name, options);
    if (name === "style") element.nonce = box.dataset.nonce;
    return element;
};

const { Terminal } = await import(box.dataset.terminal);
const terminal = new Terminal({
    cursorBlink: !matchMedia("(prefers-reduced-motion: reduce)").matches,
    fontFamily: "ui-monospace, monospace",
    screenReaderMode: true,
    scrollback: 5000,
});
terminal.open(box);

const address = new URL(box.dataset.stream, location.href);
address.protocol = address.protocol.replace("http", "ws");
const socket = new WebSocket(address);
socket.binaryType = "arraybuffer";
const send = (data) => socket.readyState === WebSocket.OPEN && socket.send(data);
const tellSize = () => send(`${terminal.cols}x${terminal.rows}`);

// As many columns and lines as there is room for.
const fit = () => {
    const screen = box.querySelector(".xterm-screen");
    if (!screen?.clientWidth || !screen.clientHeight) return;
    const columns = Math.floor(((box.clientWidth - 20) * terminal.cols) / screen.clientWidth);
    const lines = Math.floor((box.clientHeight * terminal.rows) / screen.clientHeight);
    terminal.resize(Math.max(columns, 20), Math.max(lines, 5));
};
new ResizeObserver(fit).observe(box);

const encoder = new TextEncoder();
terminal.onData((keys) => send(encoder.encode(keys)));
terminal.onBinary((keys) => send(Uint8Array.from(keys, (key) => key.charCodeAt(0))));
terminal.onResize(tellSize);
// Tab is the shell's, so there is another way out.
terminal.attachCustomKeyEventHandler((event) => {
    if (event.key !== "Escape" || !event.shiftKey) return true;
    document.getElementById("back").focus();
    return false;
});

socket.onopen = () => {
    tellSize();
    terminal.focus();
};
// Text is about the shell, everything else is what it says.
socket.onmessage = ({ data }) => {
    if (typeof data === "string") said.textContent = data;
    else terminal.write(new Uint8Array(data));
};
socket.onclose = () => (said.textContent ||= "The connection to the shell broke: load the page anew for another.");
