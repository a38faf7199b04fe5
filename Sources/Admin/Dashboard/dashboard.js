"use strict";
// Everything that comes from mail or people is shown as text: nothing is ever parsed as HTML.
const main = document.getElementById("main");
const verdict = document.getElementById("verdict");
const asked = document.getElementById("asked");
let token = sessionStorage.getItem("token") ?? "";
let me = { name: "", role: "read" };
let timer = 0;
/** Of the last ten minutes, as this page saw them. */
const rates = [];

// Elements and words.

function make(tag, content, attributes = {}) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) if (value !== undefined) element.setAttribute(name, value);
  element.append(...[content ?? []].flat().filter(part => part !== null && part !== undefined));
  return element;
}
const count = n => n === undefined || n === null ? "-" : Math.round(n).toLocaleString("en");
const percent = x => x === undefined || x === null ? "-" : (100 * x).toFixed(x && x < 0.1 ? 1 : 0) + " %";
function span(s) {
  if (s === undefined || s === null) return "-";
  if (s < 1) return Math.round(s * 1000) + " ms";
  if (s < 60) return s.toFixed(1) + " s";
  if (s < 3600) return Math.floor(s / 60) + " min " + Math.floor(s % 60) + " s";
  return s < 86400 ? Math.floor(s / 3600) + " h " + Math.floor(s % 3600 / 60) + " min"
    : Math.floor(s / 86400) + " d " + Math.floor(s % 86400 / 3600) + " h";
}
function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let unit = 0;
  while (bytes >= 1024 && unit < 4) { bytes /= 1024; unit++; }
  return (bytes < 10 && unit ? bytes.toFixed(1) : Math.round(bytes)) + " " + units[unit];
}
const clock = time => time ? time.slice(0, 10) + " " + time.slice(11, 19) : "-";
const section = (title, ...content) => make("section", [title ? make("h2", title) : null, ...content]);
const right = text => ({ text, name: "n" });
function table(title, heads, rows, none = "none") {
  if (!rows.length) return make("p", title + ": " + none, { class: "soft" });
  const names = heads.map(head => head.text ?? head);
  const body = rows.map(cells => make("tr", cells.map((cell, index) => {
    const value = cell instanceof Node || typeof cell === "string" ? { text: cell } : cell ?? { text: "" };
    return make("td", value.text, { class: value.name, "data-label": names[index] });
  })));
  return make("table", [make("caption", title),
    make("thead", make("tr", heads.map(head => make("th", head.text ?? head, { scope: "col", class: head.name })))),
    make("tbody", body)]);
}
const figures = list => make("dl", list.map(([name, value]) => make("div", [make("dt", name), make("dd", value)])),
  { class: "figures" });

// Pictures.

function draw(tag, attributes, text) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  if (text !== undefined) element.textContent = text;
  return element;
}
const legend = names => make("p", names.map(([name, text]) => make("span", [make("i", "", { class: name }), text])),
  { class: "legend" });
/** Lines over time. `series`: a class, its name, and the values. */
function lines(title, series) {
  const most = Math.max(1, ...series.flatMap(one => one.values));
  const picture = draw("svg", { viewBox: "0 0 480 130", role: "img", "aria-label": title });
  picture.append(draw("line", { class: "axis", x1: 0, x2: 480, y1: 110, y2: 110 }),
    draw("text", { x: 0, y: 10 }, count(most)), draw("text", { x: 0, y: 126 }, "10 min ago"),
    draw("text", { x: 480, y: 126, "text-anchor": "end" }, "now"));
  for (const one of series) {
    const points = one.values.map((value, index) => {
      const x = 480 - (one.values.length - 1 - index) * 480 / 299;
      return x.toFixed(1) + "," + (110 - 92 * value / most).toFixed(1);
    });
    picture.append(draw("polyline", { class: one.name, points: points.join(" ") }));
  }
  return section(title, picture, legend(series.map(one => [one.name, one.text])));
}
/** A bar for each row of a report. */
function bars(title, rows) {
  const parts = row => [["b", row.delivered], ["d", row.waiting], ["c", row.bounced + row.suppressed]];
  const most = Math.max(1, ...rows.map(row => parts(row).reduce((sum, part) => sum + part[1], 0)));
  const width = 960 / Math.max(rows.length, 12);
  const picture = draw("svg", { viewBox: "0 0 960 130", role: "img", "aria-label": title });
  picture.append(draw("text", { x: 0, y: 10 }, count(most)), draw("line", { class: "axis", x1: 0, x2: 960, y1: 110, y2: 110 }));
  rows.forEach((row, index) => {
    let y = 110;
    for (const [name, value] of parts(row)) {
      const height = 92 * value / most;
      y -= height;
      const bar = draw("rect", { class: name, "stroke-width": 0, x: index * width + 1, y, width: Math.max(1, width - 2), height });
      bar.append(draw("title", {}, row.key + ": " + count(value)));
      if (value) picture.append(bar);
    }
  });
  if (rows.length) picture.append(draw("text", { x: 0, y: 126 }, rows[0].key),
    draw("text", { x: 960, y: 126, "text-anchor": "end" }, rows[rows.length - 1].key));
  return section(title, picture, legend([["b", "delivered"], ["d", "waiting"], ["c", "bounced or suppressed"]]));
}

// Asking.

async function ask(path, body) {
  const header = token ? { Authorization: "Bearer " + token } : {};
  const answer = await fetch("api/v1/" + path, body === undefined ? { headers: header }
    : { method: "POST", headers: { ...header, "Content-Type": "application/json" }, body: JSON.stringify(body) });
  if (answer.status === 401) throw new TypeError("token");
  const value = await answer.json();
  if (!answer.ok) throw new Error(value.error ?? "status " + answer.status);
  return value;
}
const mayOperate = () => me.role !== "read";
/** Asks the person once, does it, and shows the view again. */
function act(text, path, body) {
  const dialog = document.getElementById("question");
  document.getElementById("question-text").textContent = text;
  const form = dialog.querySelector("form");
  form.reset();
  dialog.onclose = async () => {
    if (dialog.returnValue !== "yes") return;
    try {
      const answer = await ask(path, { ...body, reason: form.elements.reason.value || undefined });
      const outcomes = Object.entries(answer.outcomes ?? {}).map(([name, number]) => number + " " + name).join(", ");
      say(answer.text || outcomes || "done", "good");
    } catch (error) { say(error.message, "bad"); }
    setTimeout(show, 300);
  };
  dialog.returnValue = "no";
  dialog.showModal();
}
const button = (label, text, path, body) => {
  if (!mayOperate()) return null;
  const element = make("button", label, { type: "button" });
  element.addEventListener("click", () => act(text, path, body));
  return element;
};
function say(text, tone) { verdict.textContent = text; verdict.className = tone; }

// Views. Each gives its elements; `parameters` are those behind the ? of the address.

const views = {
  async overview() {
    const s = await ask("status");
    const tone = s.verdict === "healthy" ? (s.warnings ? "warn" : "good") : s.verdict === "degraded" ? "bad" : "warn";
    say(s.summary, tone);
    asked.textContent = s.time.slice(11, 19) + " UTC, from " + s.from;
    document.title = (tone === "good" ? "" : "! ") + "Baton " + s.from;
    const sum = key => s.nodes.reduce((all, node) => all + (node[key] ?? 0), 0);
    rates.push({ accepted: sum("acceptedPerSecond"), sent: sum("sentPerSecond"), queue: s.queue.messages });
    if (rates.length > 300) rates.shift();
    const q = s.queue, r = s.recent5m;
    return [
      section("Problems", ...(s.problems.length ? s.problems.map(problem) : [make("p", "none", { class: "soft" })])),
      make("div", [
        lines("Messages a second", [{ name: "a", text: "accepted", values: rates.map(x => x.accepted) },
          { name: "b", text: "sent", values: rates.map(x => x.sent) }]),
        lines("Queue", [{ name: "d", text: "messages", values: rates.map(x => x.queue) }])], { class: "columns" }),
      section("Queue now", figures([["messages", count(q.messages)], ["size", size(q.bytes)], ["due", count(q.due)],
        ["sending", count(q.sending)], ["waiting to retry", count(q.retrying)],
        ["waiting for upstream", count(q.waitingForUpstream)], ["held", count(q.held)],
        ["scheduled", count(q.scheduled ?? 0)], ["cancelled", count(q.cancelled ?? 0)], ["uncertain", count(q.uncertain)]]),
        q.oldest ? make("p", ["oldest: ", make("a", q.oldest.id, { href: "#message/" + q.oldest.id }), ", "
          + span(q.oldest.ageSeconds) + ", " + q.oldest.tries + " tries, " + q.oldest.to
          + (q.oldest.lastReply ? ": " + q.oldest.lastReply : "")], { class: "soft" }) : null),
      section("Last 5 minutes", figures([["accepted", count(r.accepted)], ["delivered", count(r.delivered)],
        ["deferred", count(r.deferred)], ["bounced", count(r.bounced)], ["uncertain", count(r.uncertain)]])),
      section("", table("Upstreams", ["Name", "State", right("Share"), right("Wanted"), right("Sent/s"),
        right("Connections"), right("4xx"), right("5xx"), right("Median"), right("Trust"), "Last failure"],
        s.upstreams.map(u => [u.name, { text: u.state, name: u.state === "up" ? "good" : u.state === "down" ? "bad" : "warn" },
          right(percent(u.share)), right(percent(u.wantedShare)), right(count(u.sentPerSecond)),
          right(u.connections + "/" + u.maximumConnections), right(percent(u.transientShare)),
          right(percent(u.permanentShare)), right(span(u.medianSeconds)), right(u.blind ? "blind" : String(u.trust)),
          u.failure ?? ""]))),
      section("", table("Nodes", ["Name", "State", "Version", right("Up"), right("In/s"), right("Out/s"), right("Owns"),
        right("Sync p99"), right("Disk free"), right("Clients"), "Seen by"], s.nodes.map(n => [n.name,
        { text: n.state === "down" ? "DOWN for " + span(n.silentSeconds) : n.state,
          name: n.state === "serving" ? "good" : n.state === "down" ? "bad" : "warn" }, n.version ?? "-",
        right(span(n.upSeconds)), right(count(n.acceptedPerSecond)), right(count(n.sentPerSecond)), right(count(n.journals)),
        right(span(n.syncP99Seconds)), right(n.diskTotalBytes ? percent(n.diskFreeBytes / n.diskTotalBytes) : "-"),
        right(count(n.clientConnections)), s.nodes.length === 1 ? "-" : n.seenBy.join(" ") || "nobody"]))),
      section("", table("Journals", ["Journal", "Owner", "State", right("Size"), right("Messages"), "Copies"],
        s.journals.map(j => [j.id.slice(-4), { text: j.owner ?? "nobody", name: j.owner ? "" : "bad" }, j.state,
          right(size(j.bytes)), right(count(j.unfinished)), j.copies.map(c => c.node
            + (c.lost ? " lost" : c.alive ? "" : " down") + (c.lagBytes ? " " + size(c.lagBytes) + " behind" : "")).join(" · ")])),
        s.takeovers.length ? make("p", "Takeovers: " + s.takeovers.map(t => clock(t.time) + " from " + t.from + " to " + t.to
          + ", " + count(t.messages) + " messages, " + count(t.uncertain) + " uncertain").join(" · "), { class: "soft" }) : null),
    ];
  },

  async mail(parameters) {
    const fields = [["to", "To"], ["from", "From"], ["subject", "Subject"], ["user", "User"], ["upstream", "Upstream"],
      ["reply", "Reply contains"], ["messageId", "Message-ID"], ["since", "Since"]];
    const states = ["", "delivered", "deferred", "waiting", "held", "bounced", "expired", "suppressed", "cancelled"];
    const select = make("select", states.map(state => make("option", state || "any", { value: state })), { name: "state" });
    select.value = parameters.get("state") ?? "";
    const inputs = fields.map(([name, text]) => make("label", [text, make("input", null, { name,
      value: parameters.get(name) ?? (name === "since" ? "2d" : ""), autocomplete: "off",
      placeholder: name === "to" ? "ann@example.net or @example.net" : undefined })]));
    const form = make("form", [...inputs, make("label", ["State", select]), make("button", "Find", { class: "strong" })],
      { class: "search", role: "search" });
    form.addEventListener("submit", event => {
      event.preventDefault();
      const given = [...new FormData(form)].filter(([, value]) => value.trim());
      location.hash = "mail?" + new URLSearchParams(given);
    });
    const result = [];
    if ([...parameters].length) {
      const found = await ask("mail?" + parameters);
      result.push(section("", table("Messages, the newest first", ["Accepted (UTC)", "Message", "State", right("After"), "From",
        "To", "Reply"], found.mail.map(m => [{ text: clock(m.accepted), name: "k" }, link(m.id), { text: m.state + (m.complained ? ", spam" : ""),
          name: tone(m.state) }, right(m.state === "waiting" ? "-" : span(m.delaySeconds)), m.sender || "<>", m.recipient,
          (m.code ? m.code + " " : "") + (m.reply ?? "")]), "nothing matches; remembered since " + (found.since ?? "now").slice(0, 10)),
        missing(found.silent)));
    }
    return [make("h1", "Find a message"), section("", form), ...result];
  },

  async queue(parameters) {
    const by = parameters.get("by") ?? "destination";
    const choices = ["destination", "from", "upstream", "state", "reply"].map(name =>
      make("a", name, { href: "#queue?by=" + name, "aria-current": name === by ? "true" : undefined }));
    const [summary, list] = await Promise.all([ask("queue/summary?by=" + by), ask("queue?limit=50")]);
    return [make("h1", "Queue"), make("nav", choices, { "aria-label": "Counted by" }),
      section("", table("By " + by, [by, right("Messages"), right("Recipients"), right("Size"), right("Oldest")],
        summary.rows.slice(0, 30).map(row => [row.key + (row.state ? " · " + row.state : ""), right(count(row.messages)),
          right(count(row.recipients)), right(size(row.bytes)), right(span(row.oldestSeconds))])), missing(summary.silent)),
      section("", table("The oldest of " + count(list.matched), ["Message", "State", right("Age"), "From", "To", "Last reply"],
        list.messages.map(m => [link(m.id), { text: m.state + (m.uncertain ? ", uncertain" : ""), name: tone(m.state) },
          right(span(m.ageSeconds)), m.sender || "<>", m.recipients.map(r => r.address).slice(0, 3).join(", ")
            + (m.recipients.length > 3 ? " and " + (m.recipients.length - 3) + " more" : ""),
          m.recipients.map(r => r.lastReply).find(reply => reply) ?? ""]))),
    ];
  },

  async message(parameters, id) {
    const life = await ask("trace/" + encodeURIComponent(id));
    const message = life.message;
    const say = verb => [verb, "queue/actions", { verb: verb.toLowerCase(), ids: [life.id] }];
    const held = message?.state === "held", gone = message?.state === "cancelled";
    const verbs = !message ? [] : gone ? ["Restore"] : held ? ["Release", "Cancel", "Bounce"] : ["Retry", "Hold", "Cancel"];
    const words = make("button", "What was said to the upstream", { type: "button" });
    const dialogue = make("div", null, { "aria-live": "polite" });
    words.addEventListener("click", async () => {
      const answer = await ask("trace/" + life.id + "/dialogue");
      dialogue.replaceChildren(...(answer.transactions.length ? answer.transactions.flatMap(t => [
        make("h2", t.node + " to " + t.upstream + ", attempt " + t.attempt + ", " + t.remote),
        make("pre", t.lines.map(l => ({ baton: "> ", upstream: "< " }[l.from] ?? "  ") + l.text).join("\n"))])
        : [make("p", "no node remembers it any more", { class: "soft" })]));
    });
    return [make("h1", (life.sender || "<>") + " to " + life.recipients.slice(0, 3).join(", ")
        + (life.recipients.length > 3 ? " and " + (life.recipients.length - 3) + " more" : "")),
      make("p", [life.id + " · " + size(life.bytes) + " · " + life.messageId], { class: "soft" }),
      section("", figures([["delivered", life.delivered + " of " + life.recipients.length],
        ["state", message ? message.state : "finished"], ["takeovers survived", count(life.takeovers)],
        ["may have come twice", life.uncertain ? "yes" : "no"]]),
        make("p", verbs.map(verb => button(verb, verb + " this message?", ...say(verb).slice(1))), { class: "buttons" })),
      section("Its life (UTC)", make("ol", life.events.map(event => make("li", [make("time", event.time.slice(11, 23)),
        make("span", event.node), make("p", event.text, { class: { delivered: "good", failed: "bad", uncertain: "warn" }[event.mark] })])),
        { class: "life" }), missing(life.silent)),
      section("", words, dialogue)];
  },

  async report(parameters) {
    const by = parameters.get("by") ?? "provider", since = parameters.get("since") ?? "7d";
    const short = since === "1d";
    const tabs = (name, all, present, other) => make("nav", all.map(value => make("a", value, {
      href: "#report?" + new URLSearchParams({ ...other, [name]: value }), "aria-current": value === present ? "true" : undefined })),
      { "aria-label": name });
    const [rows, time] = await Promise.all([ask("report?" + new URLSearchParams({ by, since })),
      ask("report?" + new URLSearchParams({ by: short ? "hour" : "day", since }))]);
    return [make("h1", "What became of mail"),
      tabs("by", ["provider", "upstream", "user", "domain", "sender", "node", "cause"], by, { since }),
      tabs("since", ["1d", "7d", "30d"], since, { by }), bars("Recipients by " + (short ? "hour" : "day"), time.rows),
      section("", table("By " + by, [by, right("Accepted"), right("Delivered"), right("Deferred"), right("Bounced"), right("Spam"),
        right("Waiting"), right("Half within"), right("95 % within")], rows.rows.slice(0, 50).map(row => [row.key || "(none)",
          right(by === "upstream" || by === "cause" ? "-" : count(row.accepted)), right(count(row.delivered)),
          right(count(row.deferred)), right(count(row.bounced)), right(count(row.complained)), right(count(row.waiting)),
          right(span(row.p50Seconds)), right(span(row.p95Seconds))]), "no mail in that time"), missing(rows.silent)),
      section("", table("Why", ["Cause", right("Bounced"), right("Deferred"), "The last reply"], rows.causes.map(cause =>
        [cause.cause, right(count(cause.bounced)), right(count(cause.deferred)), cause.example]))),
    ];
  },

  async changes() {
    const log = await ask("audit?limit=200");
    return [make("h1", "Who changed what"), section("", table("The newest first", ["Time (UTC)", "Who", "From", "Action",
      right("Count"), "What", "Reason"], log.entries.map(e => [{ text: clock(e.time), name: "k" }, e.by, e.from, e.action, right(count(e.count)),
        e.subject, e.reason])), missing(log.silent))];
  },
};
const link = id => make("a", id, { href: "#message/" + id });
const tone = state => ({ delivered: "good", bounced: "bad", expired: "bad" }[state] ?? (state === "sending" ? "" : "warn"));
const missing = silent => silent.length ? make("p", "not answered by: " + silent.join(", "), { class: "warn" }) : null;
function problem(p) {
  const lines = [["it says", p.says], ["effect", p.effect], ["baton", p.baton], ["you", p.you]].filter(line => line[1]);
  return make("div", [make("b", p.name + ": " + p.summary),
    make("dl", lines.flatMap(([name, text]) => [make("dt", name), make("dd", text)])),
    p.action ? button(p.action.label, p.action.label + "?", p.action.path, p.action.body) : null],
    { class: "problem " + (p.severity === "degraded" ? "bad" : "warn") });
}

// Which view is shown.

function login() {
  const form = make("form", [make("label", ["Your token (admin.tokenFile or admin.users)", make("input", null, { name: "token",
    type: "password", autocomplete: "current-password", required: "" })]), make("button", "Show", { class: "strong" })],
    { class: "search" });
  form.addEventListener("submit", event => {
    event.preventDefault();
    token = form.elements.token.value.trim();
    sessionStorage.setItem("token", token);
    begin();
  });
  say(token ? "that token is not right" : "", "bad");
  document.getElementById("views").hidden = true;
  main.replaceChildren(section("", form));
}
let shown = "";
async function show() {
  clearTimeout(timer);
  const [path, parameters] = (location.hash.slice(1) || "overview").split(/\?(.*)/s);
  const [name, id] = path.split("/");
  const view = Object.hasOwn(views, name) ? name : "overview";
  const here = location.hash || "#overview";
  for (const a of document.querySelectorAll("#views a")) {
    if (a.hash === "#" + view || (view === "message" && a.hash === "#mail")) a.setAttribute("aria-current", "page");
    else a.removeAttribute("aria-current");
  }
  try {
    const elements = await views[view](new URLSearchParams(parameters ?? ""), id);
    // Another view may have been asked for meanwhile.
    if (here !== (location.hash || "#overview")) return;
    const at = document.activeElement;
    const focused = at !== main && main.contains(at) && view === "overview";
    if (!focused || shown !== here) main.replaceChildren(...elements.filter(element => element));
    if (shown !== here && shown) main.focus();
    shown = here;
  } catch (error) {
    if (error instanceof TypeError && error.message === "token") return login();
    if (error instanceof TypeError) say("no answer from this node", "bad");
    else main.replaceChildren(section("", make("p", error.message, { class: "bad" })));
  }
  if (view === "overview") timer = setTimeout(() => document.hidden ? (timer = setTimeout(show, 2000)) : show(), 2000);
}
async function begin() {
  try {
    me = await ask("me");
    document.getElementById("views").hidden = false;
    if (location.hash && !location.hash.startsWith("#overview")) views.overview();
    show();
  } catch (error) {
    if (error.message === "token") login(); else { say("no answer from this node", "bad"); setTimeout(begin, 2000); }
  }
}
document.getElementById("leave").addEventListener("click", () => document.getElementById("question").close("no"));
addEventListener("hashchange", show);
document.addEventListener("visibilitychange", () => { if (!document.hidden && shown) show(); });
begin();
