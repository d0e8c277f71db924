// Creates a terminal on the page and connects it to a shell.
const box = document.getElementById("terminal");
const notice = document.getElementById("notice");

// The terminal injects style elements, and the content security policy allows only those with the page's nonce.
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
const sendSize = () => send(`${terminal.cols}x${terminal.rows}`);

// Resizes the terminal to fill its container.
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
terminal.onResize(sendSize);
// The shell receives Tab, so Shift+Escape moves the focus out of the terminal.
terminal.attachCustomKeyEventHandler((event) => {
    if (event.key !== "Escape" || !event.shiftKey) return true;
    document.getElementById("back").focus();
    return false;
});

socket.onopen = () => {
    sendSize();
    terminal.focus();
};
// Text messages are status notices. Binary messages are the shell's output.
socket.onmessage = ({ data }) => {
    if (typeof data === "string") notice.textContent = data;
    else terminal.write(new Uint8Array(data));
};
socket.onclose = () => (notice.textContent ||= "The connection was lost. Reload the page to open a new shell.");
