# SPDX-License-Identifier: LGPL-2.1-or-later
"""Drives the page of cockpit-synod(7) in headless Chromium. Elements are named by CSS selectors."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from synod.lab.process import wait_until
from tests.paths import ROOT

SCREENSHOTS = ROOT / "build/cockpit"
WAIT_SEC = 60
WIDE, NARROW = (1440, 1240), (360, 1300)
TAB, ENTER, ESCAPE = "\ue004", "\ue007", "\ue00c"
"""Source: W3C WebDriver, "Keyboard actions"."""
FRAME = "iframe[name$='/synod'][data-loaded]"


class Browser:
    def __init__(self, driver: Any) -> None:
        self.driver = driver
        self.script = driver.execute_script

    def wait(self, condition: Callable[[], object], what: str) -> None:
        if not wait_until(lambda: bool(condition()), timeout=WAIT_SEC, poll=0.25):
            self.screenshot("timeout")
            raise AssertionError(f"not within {WAIT_SEC} s: {what}\n{self.text('body')}\n{self.errors()}")

    def find(self, selector: str) -> Any:
        script = "return document.querySelector(arguments[0])?.checkVisibility()"
        self.wait(lambda: self.script(script, selector), selector)
        return self.driver.find_element("css selector", selector)

    def text(self, selector: str) -> str:
        """Return the text of the matching elements, with single spaces between the words."""
        script = "return [...document.querySelectorAll(arguments[0])].map(e => e.innerText ?? e.textContent)"
        return " ".join(" ".join(self.script(script, selector)).split())

    def shows(self, selector: str, *texts: str) -> None:
        self.wait(lambda: all(map(self.text(selector).__contains__, texts)), f"{selector} shows {texts}")

    def click(self, selector: str) -> None:
        element = self.find(f"{selector}:not([aria-disabled])")
        self.script("arguments[0].scrollIntoView({block: 'center'})", element)
        element.click()

    def press(self, keys: str) -> None:
        self.driver.switch_to.active_element.send_keys(keys)

    def focus(self) -> str:
        """Return the name of the element that has the keyboard focus."""
        return self.script("const e = document.activeElement; return e.ariaLabel ?? e.textContent")

    def go(self, address: str) -> None:
        self.script("location.hash = arguments[0]", address)

    def log_in(self, address: str, user: str, password: str, *, is_administrator: bool) -> None:
        self.driver.execute_cdp_cmd("Network.clearBrowserCookies", {})
        self.driver.get(f"https://{address}:9090/synod")
        # The button "Turn on administrative access" leaves this choice for the next login.
        self.script(
            "localStorage.setItem(...arguments)", f"superuser:{user}", "sudo" if is_administrator else "none"
        )
        self.find("#login-user-input").send_keys(user)
        self.find("#login-password-input").send_keys(password + ENTER)
        self.driver.switch_to.frame(self.find(FRAME))

    def set_style(self, style: str) -> None:
        """Choose "light" or "dark" in Cockpit's session menu."""
        self.driver.switch_to.default_content()
        self.click("#toggle-menu")
        self.click(f"#{style}")
        if self.find("#toggle-menu").get_attribute("aria-expanded") == "true":
            self.click("#toggle-menu")
        self.driver.switch_to.frame(self.find(FRAME))
        script = "return getComputedStyle(document.documentElement).colorScheme"
        self.wait(lambda: self.script(script) == style, f"the page is {style}")

    def resize(self, width: int, height: int) -> None:
        metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)

    def screenshot(self, name: str) -> None:
        SCREENSHOTS.mkdir(exist_ok=True)
        self.driver.save_screenshot(str(SCREENSHOTS / f"{name}.png"))

    def errors(self) -> list[str]:
        """Return the page's new exceptions, failed loads, and violations of the content security policy."""
        severe = [one["message"] for one in self.driver.get_log("browser") if one["level"] == "SEVERE"]
        return [message for message in severe if "/synod/" in message or "/static/fonts/" in message]


@contextmanager
def chromium() -> Iterator[Browser]:
    # Every tier collects this module, and few run it.
    from selenium import webdriver
    from selenium.webdriver.chrome.service import Service

    options = webdriver.ChromeOptions()
    for argument in "--headless", "--no-sandbox", "--no-proxy-server", "--disable-gpu":
        options.add_argument(argument)
    options.accept_insecure_certs = True  # cockpit-ws signs its own certificate
    options.ignore_local_proxy_environment_variables()
    with webdriver.Chrome(service=Service("/usr/bin/chromedriver"), options=options) as driver:
        driver.set_page_load_timeout(WAIT_SEC)
        browser = Browser(driver)
        browser.resize(*WIDE)
        yield browser
