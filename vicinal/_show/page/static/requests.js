// Requests to the page's server. Each has the server's token, and names the run to which this tab belongs.
// @ts-check

const TOKEN_KEY = "vicinal-token";

const token = takeToken();
let runId = "";

// Move the token from the address bar into this tab's storage, which keeps it off a projector and out of bookmarks.
// Unlike a cookie, that storage belongs to one port.
function takeToken() {
  const address = new URL(location.href);
  const given = address.searchParams.get("token");
  try {
    if (given === null) return sessionStorage.getItem(TOKEN_KEY) ?? "";
    sessionStorage.setItem(TOKEN_KEY, given);
  } catch {
    return given ?? ""; // storage is disabled, so a reload needs the token in the address
  }
  address.searchParams.delete("token");
  history.replaceState(null, "", address);
  return given;
}

/**
 * Let all further requests name a run, so that the server refuses them once it serves another.
 * @param {string} id
 */
export function belongToRun(id) {
  runId = id;
}

/**
 * @param {string} path
 * @param {Record<string, string>} query
 */
export function addressOf(path, query = {}) {
  return `${path}?${new URLSearchParams({ ...query, ...(runId ? { run: runId } : {}), token })}`;
}

/**
 * Return the answer as `data`, or else a `problem` in words for the reader.
 * @param {string} path
 * @param {Record<string, string>} query
 * @returns {Promise<{ data?: unknown, problem: string }>} JSON data, or else an ArrayBuffer
 */
export async function request(path, query = {}) {
  try {
    const answer = await fetch(addressOf(path, query));
    if (!answer.ok) return { problem: await answer.text() };
    const isJson = answer.headers.get("content-type") === "application/json";
    return { data: await (isJson ? answer.json() : answer.arrayBuffer()), problem: "" };
  } catch {
    return { problem: "The page's server does not answer." };
  }
}

/**
 * Point a link at another page of the server. It gets the token when it is used, because a new tab lacks that.
 * @param {HTMLAnchorElement} link
 * @param {string} path
 */
export function linkToPage(link, path) {
  link.href = path;
  for (const event of ["pointerdown", "keydown"]) {
    link.addEventListener(event, () => (link.href = `${path}?${new URLSearchParams({ token })}`));
  }
}
