// A member's ledger: the current decision, totals, charts and a table. The page polls for changes.

import { followTheme } from "./data.js";
import { LedgerCharts, listOutcomes, priceOfKilowattHour } from "./ledger-charts.js";
import { formatCount, formatNumber } from "./numbers.js";
import { markOverflow } from "./overflow.js";
import { requestNews, showProblem } from "./requests.js";
import { element } from "./verdict.js";

const $ = (id) => document.getElementById(id);
const POLL = 1000; // milliseconds
const HOUR = 3600; // seconds
const LOOKS = { confirmed: ["✓", "kept"], unconfirmed: ["?", "cut"], fallback: ["!", "cut"] };

const amount = (value) => (value === null || value === undefined ? "" : formatNumber(value, { digits: 6, isExact: true }));
const offsetAt = (time) => new Date(time * 1000).getTimezoneOffset();
// Swedish dates have the ISO order. When the clocks go back, an hour comes twice, so it gets its offset.
const LOCAL_TIME = { year: "numeric", month: "numeric", day: "numeric", hour: "numeric", minute: "numeric", second: "numeric" };
const [PLAIN_TIME, ZONED_TIME] = [LOCAL_TIME, { ...LOCAL_TIME, timeZoneName: "shortOffset" }].map((parts) => new Intl.DateTimeFormat("sv", parts));
const moment = (time) => (offsetAt(time - HOUR) < offsetAt(time + HOUR) ? ZONED_TIME : PLAIN_TIME).format(time * 1000);
const clock = (time) => moment(time).slice(11);
const money = (value) => `${value < 0 ? "receives" : "owes"} ${amount(Math.abs(value))}`;

class LedgerPage {
  constructor() {
    Object.assign(this, { ledger: null, until: null, requests: 0, updates: 0, isSilent: false });
    this.folder = new URLSearchParams(location.search).get("member");
    this.charts = new LedgerCharts($("charts"), $("keys"));
    const reload = (id, event, change) => $(id).addEventListener(event, () => {
      change();
      this.load();
    });
    reload("member", "change", () => {
      this.folder = $("member").value;
      history.replaceState(null, "", `?${new URLSearchParams({ member: this.folder })}`);
    });
    reload("intervals", "change", () => {});
    reload("earlier", "click", () => this.move(-1));
    reload("later", "click", () => this.move(1));
    for (const id of ["resource", "changes"]) $(id).addEventListener("change", () => this.draw());
    followTheme($("theme"), () => this.draw());
  }

  move(direction) {
    const until = this.ledger.last + direction * Number($("intervals").value);
    this.until = until >= this.ledger.latest.at(-1).number ? null : until;
  }

  async load() {
    const number = ++this.requests;
    const query = { member: this.folder, intervals: $("intervals").value, until: this.until, known: this.ledger?.version ?? "" };
    const given = Object.fromEntries(Object.entries(query).filter(([, value]) => value !== null));
    const ledger = await requestNews("/ledger", given, (problem) => this.setSilence(problem));
    if (ledger === undefined || number !== this.requests) return; // the user may have changed the selection meanwhile
    this.ledger = ledger ?? this.ledger; // it is null if nothing has changed
    this.setSilence("");
    if (ledger !== null) this.draw();
  }

  // Say why there is no news, or with "" that there is. The summary is drawn anyway, as it changes with time alone.
  setSilence(problem) {
    this.isSilent = problem !== "";
    showProblem(problem);
    if (this.ledger !== null) this.drawSummary();
  }

  draw() {
    const { ledger } = this;
    if (ledger === null) return;
    document.title = `${ledger.member} in ${ledger.network} · vicinal`;
    $("title").textContent = `${ledger.member} in ${ledger.network}`;
    $("facts").textContent = `one decision every ${ledger.interval} s · times in ${Intl.DateTimeFormat().resolvedOptions().timeZone}`;
    offer($("member"), ledger.folders, ledger.folder, ledger.folder_names);
    offer($("resource"), ledger.resources, ledger.resources[Math.max(0, $("resource").selectedIndex)]);
    $("earlier").disabled = ledger.oldest === null || ledger.last - Number($("intervals").value) < ledger.oldest;
    $("later").disabled = this.until === null;
    const { confirmed, unconfirmed, fallback, due, pending } = ledger.totals;
    const totals = [
      ...(ledger.resources.length || due ? [[due < 0 ? "receives in total" : "owes in total", Math.abs(due)]] : []),
      ...(pending ? [["due if confirmed later", pending]] : []),
      ["confirmed", confirmed], ["unconfirmed", unconfirmed], ["fallback", fallback],
    ];
    $("numbers").replaceChildren(...totals.map(([name, value]) => {
      const made = element("div");
      made.append(element("b", amount(value)), element("span", name));
      return made;
    }));
    this.drawSummary();
    this.drawComparison();
    const scrolled = scrollY;
    this.charts.draw(ledger, $("resource").selectedIndex);
    this.drawTable();
    scrollTo(0, scrolled);
    document.body.dataset.updates = String(++this.updates);
  }

  // Show the decision in force, or say why there is none.
  drawSummary() {
    const { latest, interval, simulated, running, totals, member, resources } = this.ledger;
    const number = Math.floor(Date.now() / 1000 / interval);
    const [current, next] = [number, number + 1].map((k) => latest.find((decision) => decision.number === k));
    const newest = latest.at(-1);
    let look = ["…", "live"], title = "No decision yet", text = "", badge = running ? ["live", "live"] : ["not running", "cut"];
    if (simulated) {
      look = ["≈", "live"];
      title = `In this study, ${member} ${resources.length || totals.due ? money(totals.due) : `confirmed ${formatCount(totals.confirmed, "decision")}`}`;
      text = `It runs from ${moment(this.ledger.oldest * interval)} to ${moment(newest.start + interval)}.`;
      badge = ["study", "kept"];
    } else if (this.isSilent) {
      look = ["?", "unreachable"];
      title = "The present state is not known";
      text = `The agent and its device do not depend on this page.${newest ? ` The last known decision is for ${moment(newest.start)}.` : ""}`;
    } else if (current !== undefined) {
      look = LOOKS[current.status];
      title = `Now: ${this.describe(current)}`;
      text = [current.reason, next && `From ${clock(next.start)}: ${this.describe(next)}`].filter(Boolean).join(". ");
    } else if (next !== undefined) {
      title = `From ${clock(next.start)}: ${this.describe(next)}`;
      text = next.reason ?? "";
    } else if (newest !== undefined) {
      look = ["!", "cut"];
      title = "The agent has recorded no decision for this interval";
      text = `The last one is for ${moment(newest.start)}.${resources.length ? " Without a decision, a device follows its fallback share." : ""}`;
      if (running) badge = ["not deciding", "cut"];
    }
    if (this.isSilent) badge = ["no connection", "unreachable"];
    Object.assign($("badge"), { textContent: badge[0], className: `badge ${badge[1]}`, hidden: false });
    Object.assign($("now"), { className: `card verdict ${look[1]}`, hidden: false });
    for (const [selector, content] of [[".sign", look[0]], ["h2", title], ["p", text]]) {
      const target = $("now").querySelector(selector);
      if (target.textContent !== content) target.textContent = content; // keep the user's selection
    }
  }

  // Show the bills by all ledgers in the folder, and where the ledgers disagree.
  drawComparison() {
    const { comparison, folders } = this.ledger;
    $("comparison").hidden = !comparison;
    if (!comparison) return;
    const { error, since, bills = [], conflicts = [], conflict_count: count } = comparison;
    const verdict = count ? `disagree (conflicts: ${formatCount(count)})` : "agree";
    const title = error ? "The ledgers cannot be compared" : `The ${folders.length} ledgers ${verdict}${since ? ` from ${moment(since)} on` : ""}`;
    const lines = [error, bills.join(" · "), ...conflicts, count > conflicts.length && "vicinal ledger --json lists all conflicts"];
    $("comparison").className = `card verdict ${error || count ? "cut" : "kept"}`;
    $("comparison").querySelector(".sign").textContent = error || count ? "!" : "✓";
    $("comparison").querySelector("div").replaceChildren(element("h2", title), ...lines.filter(Boolean).map((line) => element("p", line)));
  }

  describe(decision) {
    const k = $("resource").selectedIndex;
    const { resources } = this.ledger;
    const confirmed = decision.status === "confirmed";
    const parts = resources.length
      ? [`limit ${amount(decision.limit[k])} kW${resources.length > 1 ? ` of ${resources[k]}` : ""}`, ...(confirmed ? [`price ${amount(priceOfKilowattHour(this.ledger, decision, k))} per kWh`] : [])]
      : Object.entries(decision.outcome).slice(0, 4).map(([name, value]) => `${name} ${amount(value)}`);
    return [...parts, confirmed ? `confirmed by ${formatCount(decision.members, "member")}` : decision.status].join(", ");
  }

  drawTable() {
    const { ledger } = this;
    const k = $("resource").selectedIndex;
    const columns = ledger.resources.length
      ? [
        ...["share", "limit"].map((name) => [`${name} (kW)`, (d) => d[name][k]]),
        ["price per kWh", (d) => priceOfKilowattHour(ledger, d, k)],
        ["payment", (d) => (d.status === "fallback" ? null : d.payment)],
      ]
      : listOutcomes(ledger).map((name) => [name, (d) => d.outcome[name]]);
    const rows = [];
    let next = Math.max(ledger.oldest ?? Infinity, ledger.last - Number($("intervals").value) + 1); // the first interval without a row
    const addOffline = (end) => {
      if (next < end) rows.push({ number: next, count: end - next, cells: ["offline", ...columns.map(() => ""), "", "the agent recorded nothing"] });
    };
    for (const d of ledger.decisions) {
      const note = [d.tag, d.reason, d.late && "confirmed late"].filter(Boolean).join("; ");
      const cells = [d.status, ...columns.map(([, value]) => amount(value(d))), String(d.members || ""), note];
      addOffline(d.number);
      const last = rows.at(-1);
      if ($("changes").checked && JSON.stringify(last?.cells) === JSON.stringify(cells)) last.count += 1;
      else rows.push({ number: d.number, count: 1, cells });
      next = d.number + 1;
    }
    addOffline(ledger.last + 1);
    const line = (tag, cells) => {
      const row = element("tr");
      row.append(...cells.map((text, j) => Object.assign(element(tag, text), { className: j === 0 || j === 2 ? "text" : j === cells.length - 1 ? "text note" : "" })));
      return row;
    };
    $("decisions").tHead.replaceChildren(line("th", ["from", "intervals", "status", ...columns.map(([name]) => (name === "payment" ? "payment per interval" : name)), "members", "note"]));
    $("decisions").tBodies[0].replaceChildren(...rows.reverse().map(({ number, count, cells }) => {
      const row = line("td", [moment(number * ledger.interval), String(count), ...cells]);
      row.cells[2].classList.add(cells[0] === "confirmed" ? "good" : "bad");
      return row;
    }));
    $("units").textContent = explainUnits(ledger, columns.some(([name]) => name === "payment"));
  }
}

function explainUnits({ resources, interval }, hasPayments) {
  const payments = `A negative payment is received${resources.length > 1 ? ", and each payment covers all resources" : ""}.`;
  const prices = `The ledger itself has the price of one kW during one interval of ${interval} s. For a resource other than power, read kW as its unit.`;
  return [hasPayments && payments, resources.length && prices].filter(Boolean).join(" ");
}

// Fill a menu, and hide it unless there is a choice. An unchanged menu is left alone, because it may be open.
function offer(menu, values, chosen, texts = values) {
  const entries = values.map((value, k) => [texts[k], value]);
  if (JSON.stringify([...menu.options].map(({ textContent, value }) => [textContent, value])) !== JSON.stringify(entries)) {
    menu.replaceChildren(...entries.map(([text, value]) => new Option(text, value)));
  }
  if (values.length && menu.value !== chosen) menu.value = chosen ?? values[0];
  menu.parentElement.hidden = values.length < 2;
}

markOverflow();
const page = new LedgerPage();
await page.load();
document.body.dataset.ready = "1";
(async () => {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, POLL));
    if (!document.hidden) await page.load();
  }
})();
document.addEventListener("visibilitychange", () => document.hidden || page.load());
