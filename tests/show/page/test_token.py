"""Test that every server of the page answers only those who have its token."""

import asyncio
import re
import shutil
from types import SimpleNamespace

import pytest

from tests.show.page.conftest import locate
from tests.show.page.test_server import TOKEN, ask, serving
from vicinal._results.record.run_files.directory import mark_run_live
from vicinal._show.page.gallery import RunGallery
from vicinal._show.page.server import open_listening_socket, serve_until_cancelled, socket_url

OF_A_RUN = ("run", "frames", "links", "distance", "trace", "private", "events")
needs_browser = pytest.mark.extended("drives a browser")


class Ledgers:
    def read(self, name, intervals, until, known):
        return {"payment": 1234.5}


async def assert_refused(port, paths):
    for path in paths:
        for token in (None, "", TOKEN[:-1], "%C3%A4"):
            status, _, body = await ask(port, path, token=token)
            assert status == 403, (path, token)
            assert b"?token=" in body
            assert b"docker compose logs page" in body


async def test_nothing_of_a_run_or_of_a_list_of_runs_is_served_without_the_token(recorded):
    async with serving(recorded) as (_, port):
        await assert_refused(port, [f"/{path}" for path in (*OF_A_RUN, "served")])
    async with serving(RunGallery(recorded.parent)) as (_, port):
        await assert_refused(port, ["/runs", *(f"/runs/{recorded.name}/{path}" for path in OF_A_RUN)])


async def test_each_server_of_ledgers_draws_a_token_and_needs_it():
    tokens = set()
    for _ in range(2):
        with open_listening_socket("127.0.0.1", 0) as sock:
            port, ready = sock.getsockname()[1], asyncio.get_running_loop().create_future()
            server = asyncio.create_task(serve_until_cancelled(Ledgers(), sock, ready.set_result))
            token = re.fullmatch(rf"http://127.0.0.1:{port}/\?token=(\w{{32}})", await ready)[1]
            await assert_refused(port, ["/ledger"])
            assert b"1234.5" in (await ask(port, "/ledger", token=token))[2]
            server.cancel()
            await asyncio.wait([server])
            tokens.add(token)
    assert len(tokens) == 2


async def test_the_token_is_in_no_cookie_or_referrer_and_the_pages_own_files_need_none(recorded):
    async with serving(recorded) as (_, port):
        _, head, page = await ask(port, "/")
        assert "cookie" not in head
        assert "referrer-policy: no-referrer" in head
        assert (await ask(port, "/", token=None))[2] == page
        assert (await ask(port, "/private/", token=None))[2] == b""
        cookie = f"Cookie: vicinal-{port}={TOKEN}"
        assert (await ask(port, "/private", None, cookie, token=None))[0] == 403


@pytest.mark.parametrize(("published", "port"), [("8231", 8231), ("0", 8230), ("", 8230)])
def test_a_container_prints_the_port_on_which_it_is_published(published, port, monkeypatch):
    def bind(host):
        return SimpleNamespace(getsockname=lambda: (host, 8230))

    monkeypatch.setenv("VICINAL_PAGE_PORT", published)
    assert socket_url(bind("0.0.0.0"), "t") == f"http://127.0.0.1:{port}/?token=t"
    assert socket_url(bind("127.0.0.1"), "t") == "http://127.0.0.1:8230/?token=t"


@pytest.mark.browser
@needs_browser
def test_a_browser_keeps_the_tokens_of_two_servers_and_can_reload_both(recorded, served, eyes):
    page, urls = eyes.page, [served(recorded), served(recorded.parent, "--list")]
    page.goto(urls[0].partition("?")[0])
    page.wait_for_selector("#problem:has-text('whole address')")
    for url in urls:
        eyes.open(url)
        assert page.url == url.partition("?")[0]
    with page.context.expect_page() as opened:
        page.click("#runs a", button="middle")
    opened.value.wait_for_selector("#badge.kept")
    assert "token" not in opened.value.url
    page.click("#runs a")
    page.wait_for_selector("#badge.kept")
    for url in urls:
        eyes.open(url.partition("?")[0])
        assert page.is_hidden("#problem")
    assert page.context.cookies() == []


@pytest.mark.browser
@needs_browser
def test_a_page_that_another_sites_link_has_opened_can_be_reloaded(recorded, served, eyes):
    url, page = served(recorded), eyes.page
    page.goto(locate(url, "run").replace("127.0.0.1", "localhost"))  # the site of a notebook
    page.evaluate("(url) => { location.href = url; }", url)
    page.wait_for_selector("#badge.kept")
    page.reload()
    page.wait_for_selector("#badge.kept")


@pytest.mark.browser
@needs_browser
def test_a_live_tab_that_is_refused_says_where_to_find_the_address(recorded, served, eyes, tmp_path):
    run_dir = shutil.copytree(recorded, tmp_path / "run", ignore=shutil.ignore_patterns("result.json"))
    mark_run_live(run_dir)

    def meet_another_server(route):
        eyes.page.route("**/run?*", lambda later: later.continue_(url=f"{later.request.url}0"))
        route.fulfill(status=403)

    eyes.page.route("**/events?*", meet_another_server)
    eyes.open(served(run_dir))
    eyes.page.wait_for_selector("#problem:has-text('whole address')")
