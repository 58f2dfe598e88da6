"""shots.py LINK DIRECTORY [PAGE...]: pictures of the console's pages, wide and narrow, light and dark.

shots.py LINK --manual: renews the pictures in docs/use/console. Let demo.py run for a while first, to fill the charts.
LINK is the one that demo.py prints. Needs chromedriver.
"""

import base64
import contextlib
import itertools
import json
import re
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

TABS = ["", "/produce", "/consumers", "/traffic", "/partitions", "/settings", "/change"]
PAGES = ["overview", "topics", *(f"topics/orders{tab}" for tab in TABS), "groups", "groups/analytics"]
PAGES += ["groups/mailers/dead-letters", "queues", "nodes", "nodes/1", "balancing", "mirrors", "mirrors/legacy"]
PAGES += ["backups", "access"]
SCREENS = {"wide": (1366, 1000), "narrow": (500, 1000)}
# The page of each picture, its height and colours, and the element to click.
MANUAL = {
    "overview": ("overview", 980, "light", ""),
    "records": ("topics/orders?path=status%3Dpaid", 980, "dark", ".record:nth-child(2) .record-value"),
    "nodes": ("nodes", 900, "light", ""),
}
IS_LOADED = """const text = document.querySelector("main").innerText;
    return text !== "" && !text.includes("Loading…") && document.querySelector(arguments[0] || "main") !== null"""


def post(url: str, body: dict[str, Any], method: str = "POST") -> Any:
    request = urllib.request.Request(url, json.dumps(body).encode(), method=method)
    with urllib.request.urlopen(request, timeout=120) as response:
        return json.load(response)["value"]


class Browser:
    def __init__(self, session: str) -> None:
        self.session = session

    def script(self, text: str, *args: str) -> Any:
        return post(f"{self.session}/execute/sync", {"script": text, "args": args})

    def devtools(self, command: str, **params: Any) -> Any:
        return post(f"{self.session}/goog/cdp/execute", {"cmd": command, "params": params})

    def emulate(self, width: int, height: int, scheme: str) -> None:
        screen = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        self.devtools("Emulation.setDeviceMetricsOverride", **screen)
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def show(self, page: str, click: str = "") -> None:
        self.script("location.hash = arguments[0]", f"#/{page.removeprefix('overview')}")
        for _ in range(60):
            time.sleep(0.5)
            if self.script(IS_LOADED, click):
                break
        else:
            sys.exit(f"the page {page} does not load")
        # Some parts of a page arrive without a placeholder.
        time.sleep(2)
        if click:
            self.script("document.querySelector(arguments[0]).click()", click)

    def save(self, path: Path) -> None:
        # Charts are drawn again after a change of size.
        time.sleep(0.5)
        path.write_bytes(base64.b64decode(self.devtools("Page.captureScreenshot")["data"]))


@contextlib.contextmanager
def opened(link: str) -> Iterator[Browser]:
    with contextlib.ExitStack() as stack:
        driver = stack.enter_context(subprocess.Popen(["chromedriver", "--port=0"], stdout=subprocess.PIPE, text=True))
        stack.callback(driver.terminate)
        ports = (re.search(r"successfully on port (\d+)", line) for line in driver.stdout or [])
        sessions = f"http://127.0.0.1:{next(filter(None, ports))[1]}/session"
        options = {"goog:chromeOptions": {"args": ["--headless=new", "--no-sandbox", "--hide-scrollbars"]}}
        session = f"{sessions}/{post(sessions, {'capabilities': {'alwaysMatch': options}})['sessionId']}"
        stack.callback(post, session, {}, "DELETE")
        post(f"{session}/url", {"url": link})
        browser = Browser(session)
        browser.show("overview", "header nav:not([hidden])")
        yield browser


def main(link: str, directory: str, *pages: str) -> None:
    with opened(link) as browser:
        if directory == "--manual":
            for name, (page, height, scheme, click) in MANUAL.items():
                browser.emulate(1366, height, scheme)
                browser.show(page, click)
                browser.save(Path(__file__).parents[2] / f"docs/use/console/{name}.png")
            return
        for page in pages or PAGES:
            browser.show(page)
            for (screen, size), scheme in itertools.product(SCREENS.items(), ["light", "dark"]):
                browser.emulate(*size, scheme)
                browser.save(Path(directory, f"{page.replace('/', '-')}-{screen}-{scheme}.png"))


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    main(*sys.argv[1:])
