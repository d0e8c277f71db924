// Validates Compose files as the user types, and links each diagnostic to its line.
const findings = document.getElementById("findings");
const form = findings.closest("form");
let timer = 0;
let checks = 0;

const check = async () => {
    const number = ++checks;
    const fields = new URLSearchParams(new FormData(form));
    fields.set("do", "check");
    const answer = await fetch(location.pathname, { method: "POST", body: fields });
    // Ignore the response if a newer request has been sent.
    if (answer.ok && number === checks) findings.innerHTML = await answer.text();
};

form.addEventListener("input", () => {
    // The preview is out of date, so remove the deploy button.
    form.querySelector("button.main")?.remove();
    clearTimeout(timer);
    timer = setTimeout(check, 400);
});

// Submitting without a session would lead to the sign-in page, and lose the text. A new session also has a new token.
let isRenewed = false;
form.addEventListener("submit", async (event) => {
    if (isRenewed) return;
    event.preventDefault();
    const answer = await fetch(location.pathname).catch(() => null);
    const token = answer?.ok && /name="token" value="([^"]*)"/.exec(await answer.text());
    document.getElementById("expired").hidden = answer?.status !== 401;
    if (answer?.status === 401) return;
    if (token) form.elements.token.value = token[1];
    isRenewed = true;
    // An edit in the meantime has removed the deploy button.
    if (event.submitter?.isConnected !== false) form.requestSubmit(event.submitter);
    isRenewed = false;
});

findings.addEventListener("click", (event) => {
    const link = event.target.closest("[data-line]");
    if (!link) return;
    event.preventDefault();
    const line = Number(link.dataset.line);
    const file = document.querySelector(link.hash);
    const lines = file.value.split("\n");
    const begin = lines.slice(0, line - 1).reduce((sum, line) => sum + line.length + 1, 0);
    file.closest("details")?.setAttribute("open", "");
    file.focus();
    file.setSelectionRange(begin, begin + (lines[line - 1] ?? "").length);
    file.scrollTop = (line - 5) * parseFloat(getComputedStyle(file).lineHeight);
});
