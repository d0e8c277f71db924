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
