// The dashboard's entry point: signing in and out, and showing the page that the URL fragment selects.
//
// The dashboard is an ordinary client of the admin API (ops/docs/reference/http.md).

import { closeDialog } from "./actions.js";
import { NetworkError, UnauthorizedError, errorText, get, session } from "./api.js";
import { byId, element, note, notify, section, setChildren } from "./elements.js";
import { timeSetting } from "./format.js";
import { field } from "./forms.js";
import { refreshRegions, stopRegions } from "./live.js";
import { alertsPage } from "./pages/alerts.js";
import { auditPage } from "./pages/audit.js";
import { broadcastPage, broadcastsPage } from "./pages/broadcasts.js";
import { clusterPage } from "./pages/cluster.js";
import { connectPage } from "./pages/connect.js";
import { domainsPage } from "./pages/domains.js";
import { listPage } from "./pages/list.js";
import { mailPage } from "./pages/mail.js";
import { messagePage } from "./pages/message.js";
import { overviewPage } from "./pages/overview.js";
import { queuePage } from "./pages/queue.js";
import { reportPage } from "./pages/report.js";
import { routerPage } from "./pages/router.js";
import { senderPage } from "./pages/sender.js";
import { suppressionsPage } from "./pages/suppressions.js";
import { templatePage } from "./pages/template.js";
import { unsubscribesPage } from "./pages/unsubscribes.js";
import { usersPage } from "./pages/users.js";
import { webhooksPage } from "./pages/webhooks.js";
import { startMonitor, stopMonitor } from "./status.js";

/**
 * Keyed by the name in the URL. A page with a `parent` has no menu entry of its own.
 * @type {Record<string, {title: string, build: import("./elements.js").Page, parent?: string}>}
 */
const PAGES = {
  overview: { title: "Overview", build: overviewPage },
  mail: { title: "Mail", build: mailPage },
  message: { title: "Message", build: messagePage, parent: "mail" },
  queue: { title: "Queue", build: queuePage },
  report: { title: "Reports", build: reportPage },
  broadcasts: { title: "Broadcasts", build: broadcastsPage },
  broadcast: { title: "Broadcast", build: broadcastPage, parent: "broadcasts" },
  list: { title: "List", build: listPage, parent: "broadcasts" },
  template: { title: "Template", build: templatePage, parent: "broadcasts" },
  router: { title: "Router", build: routerPage },
  cluster: { title: "Cluster", build: clusterPage },
  suppressions: { title: "Suppressions", build: suppressionsPage },
  unsubscribes: { title: "Unsubscribes", build: unsubscribesPage, parent: "suppressions" },
  connect: { title: "Connect", build: connectPage },
  users: { title: "Users and keys", build: usersPage },
  sender: { title: "Sender", build: senderPage, parent: "users" },
  domains: { title: "Domains", build: domainsPage },
  webhooks: { title: "Webhooks", build: webhooksPage },
  alerts: { title: "Alerts", build: alertsPage },
  changes: { title: "Audit log", build: auditPage },
};
const RETRY_MILLISECONDS = 2000;

const main = byId("main");
const menuButton = byId("menu-button");
const utcBox = /** @type {HTMLInputElement} */ (byId("utc"));

/** Shows the page that the fragment selects: `#PAGE`, `#PAGE/ID` or `#PAGE?PARAMETERS`. */
function showPage() {
  if (!session.user) return;
  const [path, query] = location.hash.slice(1).split(/\?(.*)/s);
  const [requested, id = ""] = path.split("/");
  const name = Object.hasOwn(PAGES, requested) ? requested : "overview";
  const page = PAGES[name];
  for (const link of byId("pages").querySelectorAll("a")) {
    link.ariaCurrent = link.hash === `#${page.parent ?? name}` ? "page" : null;
  }
  const isSamePage = main.dataset.page === name;
  const focusedId = document.activeElement?.id ?? "";
  clearPage();
  main.dataset.page = name;
  setChildren(main, [element("h1", {}, page.title), ...page.build(new URLSearchParams(query), id)]);
  // After a search or a change of period, the keyboard focus stays on the same control.
  (isSamePage && document.getElementById(focusedId) || main).focus({ preventScroll: true });
  if (!isSamePage) scrollTo(0, 0);
}

function clearPage() {
  stopRegions();
  closeDialog();
  notify("");
  menuButton.ariaExpanded = "false";
  main.replaceChildren();
}

/** @param {import("./api.js").User | null} user */
function setUser(user) {
  session.user = user;
  byId("user").textContent = user ? `${user.name} (${user.role})` : "";
  byId("menu").hidden = menuButton.hidden = !user;
  // The admin socket needs no token.
  byId("sign-out").hidden = !session.token;
}

async function signIn() {
  try {
    setUser(await get("me"));
  } catch (error) {
    // `session.onUnauthorized` has shown the form.
    if (error instanceof UnauthorizedError) return;
    notify(errorText(error), "bad");
    if (error instanceof NetworkError) setTimeout(signIn, RETRY_MILLISECONDS);
    return;
  }
  startMonitor();
  showPage();
}

/** Forgets the token and everything that was loaded with it, and shows the sign-in form. */
function signOut(problem = "") {
  session.token = "";
  setUser(null);
  stopMonitor();
  clearPage();
  const form = element("form", { id: "login" },
    field({ name: "token", label: "Admin token", type: "password", autocomplete: "current-password", required: true }),
    element("button", { class: "primary" }, "Sign in"));
  form.onsubmit = event => {
    event.preventDefault();
    session.token = String(new FormData(form).get("token")).trim();
    main.replaceChildren();
    signIn();
  };
  main.dataset.page = "login";
  main.append(element("h1", {}, "Sign in"),
    section(form, note("Use the token from admin.tokenFile, or your own from admin.users.")));
  notify(problem, "bad");
  form.querySelector("input")?.focus();
}

setChildren(byId("pages"), Object.entries(PAGES).map(([name, page]) =>
  page.parent ? null : element("a", { href: `#${name}` }, page.title)));
session.onUnauthorized = () => signOut(session.token ? "The token is not valid." : "");
byId("sign-out").onclick = () => signOut();
menuButton.onclick = () => menuButton.ariaExpanded = String(menuButton.ariaExpanded !== "true");
byId("pages").onclick = () => menuButton.ariaExpanded = "false";
byId("skip").onclick = event => {
  // Following the link would change the fragment, and with it the page.
  event.preventDefault();
  main.focus();
};
utcBox.checked = timeSetting.isUTC;
utcBox.onchange = () => {
  timeSetting.isUTC = utcBox.checked;
  startMonitor();
  refreshRegions();
};
addEventListener("hashchange", showPage);
signIn();
