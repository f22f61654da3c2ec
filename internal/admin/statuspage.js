"use strict";
// Polls the page and replaces what has changed. The node makes all of the text,
// escaped; nothing here builds markup from data.
(() => {
  const every = 2000, patience = 5000;
  const throttling = 60000; // a browser may delay the timers of a hidden tab by this much
  let timer = 0, busy = false;

  // These times are from the wall clock, because the monotonic clock may stop while the machine sleeps.
  let began = 0; // of the latest request
  let expires = 0; // of what the page shows

  // With a notice, the style hides everything that the node has said.
  const show = (notice, title = document.getElementById(notice).dataset.title) => {
    document.title = title;
    document.body.classList.toggle("is-waiting", notice === "waiting");
    document.body.classList.toggle("is-stale", notice === "stale");
  };

  const showStale = (reason) => {
    const field = document.getElementById("reason");
    if (field.textContent !== reason) field.textContent = reason; // a screen reader announces every change
    show("stale");
  };

  // A reload may hang or be cancelled, and the old document then stays.
  const reload = () => {
    show("waiting");
    location.reload();
  };

  // A row is known by its link, so that the focus follows a topic or a group when the order changes.
  const keyOf = (node) => node.nodeName + " " + (node.nodeName === "TR" ? node.querySelector("th a")?.textContent : node.id);

  // Changes only what differs, so that focus, selection, scrolling and typed text stay.
  const update = (old, fresh) => {
    if (old.isEqualNode(fresh)) return;
    if (old.nodeType !== Node.ELEMENT_NODE) {
      old.nodeValue = fresh.nodeValue;
      return;
    }

    for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
      const value = fresh.getAttribute(name);
      if (name === "open" || value === old.getAttribute(name)) continue;
      if (value === null) old.removeAttribute(name);
      else old.setAttribute(name, value);
    }

    const left = [...old.childNodes];
    const children = [...fresh.childNodes].map((child) => {
      const key = keyOf(child);
      const at = left.findIndex((n) => keyOf(n) === key);
      if (at < 0) return document.importNode(child, true);
      const [kept] = left.splice(at, 1);
      update(kept, child);
      return kept;
    });
    for (const gone of left) gone.remove();

    // An element loses the focus when it is moved, so the others move around the one that has it.
    children.forEach((child, i) => {
      while (old.childNodes[i] !== child) {
        if (child.contains(document.activeElement)) old.append(old.childNodes[i]);
        else old.insertBefore(child, old.childNodes[i] ?? null);
      }
    });
  };

  // The admin token stays in this tab, and is only ever sent as a header.
  const tokenKey = "lockstep-admin-token";
  const storage = (use) => {
    try {
      return use(sessionStorage);
    } catch {
      return null; // storage is forbidden, so the token lasts for this view only
    }
  };
  let token = "";

  const useToken = (value) => {
    token = value;
    storage((s) => (token ? s.setItem(tokenKey, token) : s.removeItem(tokenKey)));
    document.body.classList.toggle("has-token", token !== "");
    document.body.classList.toggle("is-unlocking", token !== "");
  };

  // A header takes bytes, not characters.
  const headers = () => (token ? { Authorization: "Bearer " + String.fromCharCode(...new TextEncoder().encode(token)) } : {});

  // Returns the node's page, or the reason why there is none.
  const load = async () => {
    try {
      const resp = await fetch(location.href, { cache: "no-store", headers: headers(), signal: AbortSignal.timeout(patience) });
      const text = await resp.text();
      if (!resp.ok) return { reason: "The node, or a proxy in front of it, reports an error (HTTP " + resp.status + ")." };
      const fresh = new DOMParser().parseFromString(text, "text/html");
      if (!fresh.querySelector("body[data-build] #live")) return { reason: "Another page came in its place, probably from a proxy." };
      return { fresh };
    } catch {
      return { reason: "The node's process, its machine or the network may be down." };
    }
  };

  const askIn = (interval) => {
    expires = Date.now() + interval + patience;
    timer = setTimeout(ask, interval);
  };

  const ask = async () => {
    if (Date.now() > expires + (document.hidden ? throttling : 0)) show("waiting");
    if (busy) return;
    busy = true;
    clearTimeout(timer);
    began = Date.now();
    const sent = token;
    const { fresh, reason } = await load();
    busy = false;

    // The tab was suspended during the request, so its response is old, and its failure says nothing about the node.
    if (Date.now() - began > 2 * patience) {
      show("waiting");
      return ask();
    }

    askIn(document.hidden ? 5 * every : every);
    if (reason) {
      showStale(reason);
    } else if (fresh.body.dataset.build !== document.body.dataset.build) {
      return reload(); // after an upgrade of the node, its page needs its own style and script
    } else {
      update(document.getElementById("live"), fresh.getElementById("live"));
      show("", fresh.title);
    }
    if (sent !== token) return ask();

    // The browser looked for the link's target while the page was still empty.
    if (document.body.classList.contains("is-unlocking")) document.getElementById(location.hash.slice(1))?.scrollIntoView();
    document.body.classList.remove("is-unlocking");
  };

  document.addEventListener("submit", (event) => {
    if (event.target.id !== "unlock") return;
    event.preventDefault();
    useToken(document.getElementById("token").value.trim());
    event.target.reset();
    ask();
  });

  document.getElementById("forget").addEventListener("click", () => {
    useToken("");
    location.reload();
  });

  // The Back button may bring back a view from before the token was forgotten.
  addEventListener("pageshow", (event) => { if (event.persisted) reload(); });

  // A frozen tab runs no script, so it could not withdraw its verdict later.
  document.addEventListener("freeze", () => {
    began = 0; // discards a request that is under way
    show("waiting");
  });
  document.addEventListener("resume", ask);

  document.addEventListener("visibilitychange", () => { if (!document.hidden) ask(); });

  document.body.classList.add("has-script");
  document.body.classList.toggle("is-cleartext", !isSecureContext);
  useToken(storage((s) => s.getItem(tokenKey)) ?? "");
  askIn(token ? 0 : every);
})();
