"""The status page: its data, and its display in Chromium. `make test-browser` runs the latter and keeps screenshots."""

import json
import os
import shutil
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from processes import wait_until

MARKUP = "<img src=x onerror=alert(1)><b>&amp;"


def test_the_data_has_no_keys_values_or_users(site):
    [node] = site.start(1).nodes
    db = site.connect(site.add_user("secret-user"))
    db.put("secret-key", "secret-value")
    site.cli("quota", "size", "secret-prefix", "0")
    site.cli("quota", "rate", "secret-user", "5")
    with db.lock("secret-lock"):
        text = site.get(node, "/status.json")
    data = json.loads(text)
    assert "secret" not in text
    assert data["health"]["warnings"]
    assert [totals["keys"] > 0 for totals in data["totals"].values()] == [True]


@pytest.fixture
def page():
    from playwright.sync_api import sync_playwright

    problems = []
    with (
        sync_playwright() as playwright,
        playwright.chromium.launch(executable_path=shutil.which("chromium")) as browser,
    ):
        page = browser.new_page(viewport={"width": 1120, "height": 600})
        page.on("pageerror", problems.append)
        page.on("dialog", problems.append)
        page.on("console", lambda message: "Content Security Policy" in message.text and problems.append(message.text))
        page.on("request", lambda request: request.url.startswith("http://127.78.") or problems.append(request.url))
        yield page
    assert problems == []


def shows(page, selector, text):
    wait_until(lambda: text in page.inner_text(selector), f"{text!r} in {selector}")


def screenshot(page, name):
    page.screenshot(path=Path(os.environ["SCREENSHOTS"], f"{name}.png"), full_page=True)


@pytest.mark.browser
def test_three_nodes_that_fail_one_by_one(site, page, tmp_path):
    for zone in "abc":
        site.add_node(f"--zone=eu-west-{zone}")
    site.cli("health", "--wait=120")
    db, stopped = site.connect(), threading.Event()
    db.put_many({f"key{n}": os.urandom(1000) for n in range(5000)})
    site.cli("compact", "--all")
    site.cli("backup", tmp_path / "backup")

    def load():
        while not stopped.wait(0.005):
            db.put(os.urandom(1), "value")

    page.goto(f"http://{site.nodes[0].http}/")
    with ThreadPoolExecutor(1) as pool:
        loading = pool.submit(load)
        try:
            shows(page, "#verdict", "Healthy")
            shows(page, "#figures", "\N{LESS-THAN OR EQUAL TO}")
            shows(page, "#figures", "MiB")
            assert float(page.inner_text("#figures b").replace(",", "")) > 0
            assert page.locator("#ring circle").count() == page.locator("#partitions tr").count() - 1 >= 4
            screenshot(page, "healthy")
        finally:
            stopped.set()
        loading.result()

    site.nodes[2].stop(signal.SIGKILL)
    shows(page, "#causes", f"{site.nodes[2].address} does not answer")
    shows(page, "#verdict", "Degraded")
    shows(page, "#zones", "down")
    screenshot(page, "node-down")
    site.nodes[1].stop(signal.SIGKILL)
    shows(page, "#verdict", "Unavailable")
    page.reload()
    shows(page, "#verdict", "Unavailable")
    screenshot(page, "no-quorum")
    site.nodes[0].stop(signal.SIGKILL)
    shows(page, "#offline", "out of date")


@pytest.mark.browser
def test_twelve_nodes_and_a_split(site, page):
    for index in range(12):
        site.add_node(f"--zone=zone-{index % 3}")
    site.cli("pause")
    page.goto(f"http://{site.nodes[5].http}/")
    wait_until(lambda: page.locator("#zones .good").count() == 12, "all nodes")
    assert page.locator("#zones .zone").count() == 3
    wait_until(
        lambda: not any(split["stage"] != "waiting" for split in site.json("partitions")["splits"]), "the splits"
    )
    site.cli("split", site.json("partitions")["partitions"][0]["partition"], "--no-wait")
    shows(page, "#change-rows", "split")
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    screenshot(page, "twelve-nodes")


@pytest.mark.browser
def test_markup_in_a_zone_name_stays_text(site, page):
    node = site.add_node(f"--zone={MARKUP}")
    page.goto(f"http://{node.http}/")
    shows(page, "#zones", MARKUP)
    assert page.locator("#zones img, #zones b").count() == 0
    screenshot(page, "markup")
