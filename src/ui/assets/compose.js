// Says what is wrong with a Compose file while somebody writes it, and leads to the line.
const file = document.getElementById("file");
const findings = document.getElementById("findings");
const { form } = file;
let timer = 0;
let checks = 0;

const check = async () => {
    const number = ++checks;
    const said = new URLSearchParams(new FormData(form));
    said.set("do", "check");
    const answer = await fetch(location.pathname, { method: "POST", body: said });
    // Another answer may have been quicker.
    if (answer.ok && number === checks) findings.innerHTML = await answer.text();
};

form.addEventListener("input", () => {
    // What was told of the former text is no plan for this one.
    form.querySelector("button.main")?.remove();
    clearTimeout(timer);
    timer = setTimeout(check, 400);
});

findings.addEventListener("click", (event) => {
    const line = Number(event.target.closest("[data-line]")?.dataset.line);
    if (!line) return;
    event.preventDefault();
    const lines = file.value.split("\n");
    const begin = lines.slice(0, line - 1).reduce((sum, line) => sum + line.length + 1, 0);
    file.focus();
    file.setSelectionRange(begin, begin + (lines[line - 1] ?? "").length);
    file.scrollTop = (line - 5) * parseFloat(getComputedStyle(file).lineHeight);
});
