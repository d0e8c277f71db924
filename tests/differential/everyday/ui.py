"""swarmr, through the forms of its web UI. Each change is timed from opening its form until its verdict shows."""

import html
import re
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from html.parser import HTMLParser
from http.client import HTTPConnection, HTTPResponse
from typing import NamedTuple
from urllib.parse import urlencode, urlsplit

from .cli import node_id
from .host import LIMIT, MANAGER, Fault, run
from .project import Project
from .tool import Figures, Tool, timed
from .traffic import Fetch

Fields = dict[str, str]


class Page(NamedTuple):
    path: str
    text: str

    def __str__(self) -> str:
        words = html.unescape(re.sub(r"<textarea.*?</textarea>|<[^>]*>", " ", self.text, flags=re.DOTALL)).split()
        return f"{self.path}: {' '.join(words)[:3000]}"


class MainForm(HTMLParser):
    """Collects what a browser would submit for the form in a page's main part."""

    def __init__(self, page: Page) -> None:
        super().__init__()
        self.fields: Fields = {}
        self.text_area: str | None = None
        self.feed(page.text.partition("<main")[2])

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        attributes = dict(attrs)
        if not (name := attributes.get("name")):
            return
        if tag == "textarea":
            self.text_area = name
        elif tag == "input" and (attributes.get("type") != "checkbox" or "checked" in attributes):
            self.fields[name] = attributes.get("value") or ""

    def handle_data(self, data: str) -> None:
        if self.text_area:
            self.fields[self.text_area] = data.removeprefix("\n")

    def handle_endtag(self, tag: str) -> None:
        self.text_area = None


class Browser:
    def __init__(self) -> None:
        link = urlsplit(next(word for word in run("swarmr", "ui").text.split() if "code=" in word))
        self.address = link.netloc
        self.cookie = ""
        with self.request("/page/login", link.query) as response:
            self.cookie = response.headers["Set-Cookie"].split(";")[0]

    @contextmanager
    def request(self, path: str, form: str | None = None) -> Iterator[HTTPResponse]:
        headers = {"Cookie": self.cookie, "Content-Type": "application/x-www-form-urlencoded"}
        with closing(HTTPConnection(self.address, timeout=LIMIT)) as connection:
            connection.request("GET" if form is None else "POST", path, form, headers)
            yield connection.getresponse()

    def open(self, path: str, form: str | None = None) -> Page:
        with self.request(path, form) as response:
            page = Page(path, response.read().decode())
        if response.status >= 400:
            raise Fault(f"status {response.status} for {page}")
        location = response.headers["Location"]
        return self.open(location) if location else page

    def submit(self, page: Page, entered: Fields | None = None) -> Page:
        return self.open(urlsplit(page.path).path, urlencode(MainForm(page).fields | (entered or {})))

    def updates(self, page: Page) -> Iterator[str]:
        """Yields the page, and then the updates that its script would receive."""
        yield page.text
        if live := re.search(r'"(/page/live\?[^"]*)"', page.text):
            deadline = time.monotonic() + LIMIT
            with self.request(html.unescape(live[1])) as events:
                while time.monotonic() < deadline and (line := events.readline()):
                    yield line.decode().replace('\\"', '"')

    def follow(self, page: Page, expected: str = "succeeded") -> float:
        """Returns when the outcome first had a reason or a verdict. A failure has its reason during the rollback."""
        explained_at = None
        for text in self.updates(page):
            if not explained_at and re.search(r'data-verdict="in progress">((?!</p>).)*</p><p>', text):
                explained_at = time.monotonic()
            if verdict := re.search(r'data-verdict="(succeeded|failed|unknown)"', text):
                if verdict[1] != expected:
                    raise Fault(f"the verdict is {verdict[1]} on {self.open(page.path)}")
                return explained_at or time.monotonic()
            if "follow=" not in page.path:
                break
        raise Fault(f"no verdict on {page}")


class Ui(Tool):
    name = "UI"

    def __init__(self, project: Project, fetch: Fetch, browser: Browser) -> None:
        super().__init__(project, fetch)
        self.browser = browser

    def preview(self, query: str, entered: Fields) -> Page:
        return self.browser.submit(self.browser.open(f"/page/stacks/deploy{query}"), entered | {"do": "plan"})

    def preview_version(self) -> Page:
        return self.preview(f"?stack={self.project.name}", {"value-VERSION": self.project.version})

    def create(self) -> None:
        # A pasted file cannot refer to others.
        file = self.project.file({"environment": "KEY"})
        variables = f"VERSION={self.project.version}\nKEY={self.project.secret}"
        preview = self.preview("", {"stack": self.project.name, "file": file, "variables": variables})
        self.browser.follow(self.browser.submit(preview, {"do": "deploy"}))

    def unchanged(self) -> Figures:
        """The preview is the answer."""
        return timed(self.preview_version)

    def deploy(self) -> None:
        self.browser.follow(self.browser.submit(self.preview_version(), {"do": "deploy"}))

    def deploy_broken(self) -> float:
        return self.browser.follow(self.browser.submit(self.preview_version(), {"do": "deploy"}), "failed")

    def prepare(self) -> None:
        run("swarmr", "deploy", directory=self.project.directory)

    def confirm(self, path: str, entered: Fields | None = None) -> None:
        self.browser.follow(self.browser.submit(self.browser.open(f"/page/{path}"), entered))

    def roll_back(self) -> None:
        releases = MANAGER.get(f"/swarmr/v1/stacks/{self.project.name}/releases")
        previous = sorted(it["Release"] for it in releases if it["Status"] == "succeeded")[-2]
        self.confirm(f"stacks/{self.project.name}/releases/{previous}/rollback")

    def rotate(self) -> None:
        service = MANAGER.get(f"/services/{self.project.name}_web0")
        secret = service["Spec"]["TaskTemplate"]["ContainerSpec"]["Secrets"][0]["SecretName"]
        self.confirm(f"secrets/{secret}/rotate", {"content": self.project.secret})

    def read_logs(self) -> str:
        return self.browser.open(f"/page/logs/download?of={self.project.name}").text

    def backup(self) -> Figures:
        """The UI has a button for each volume."""

        def back_up() -> None:
            paths = (f"/page/volumes/{self.project.name}_{it}/backups" for it in self.project.names("rows"))
            for page in [self.browser.submit(self.browser.open(path)) for path in paths]:
                self.browser.follow(page)

        return timed(back_up)

    def restore(self) -> Figures:
        return timed(lambda: self.confirm(f"stacks/{self.project.name}/restore"))

    def drain(self) -> Figures:
        peer = node_id(is_peer=True)
        return self.under_traffic(lambda: self.confirm(f"nodes/{peer}/drain"))
