// Requests to the page's server. Each has the server's token, and names the run to which this tab belongs.
// @ts-check

const TOKEN_KEY = "vicinal-token";
const NO_ANSWER = "The page's server does not answer.";
export const PATIENCE = 6000; // milliseconds without an answer that count as silence; three of the server's KEEP_ALIVE

const token = takeToken();
let runId = "";
/** @type {Date | null} */
let heardAt = null;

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
    const data = await (isJson ? answer.json() : answer.arrayBuffer());
    noteNews();
    return { data, problem: "" };
  } catch {
    return { problem: NO_ANSWER };
  }
}

/**
 * Request what a page needs in order to speak of the present. Call `onSilence` with the words for the reader if that
 * fails, and also if it takes long, because a suspended server or a broken tunnel never refuses.
 * @param {string} path
 * @param {Record<string, string>} query
 * @param {(problem: string) => void} onSilence
 */
export async function requestNews(path, query, onSilence) {
  const timer = setTimeout(() => onSilence(describeSilence()), PATIENCE);
  const answer = await request(path, query);
  clearTimeout(timer);
  if (answer.problem) onSilence(describeSilence(answer.problem));
  return answer.data;
}

export function noteNews() {
  heardAt = new Date();
}

// Return why the page has no news, and since when.
export function describeSilence(cause = NO_ANSWER) {
  if (heardAt === null) return cause;
  const since = heardAt.toLocaleString("sv"); // Swedish dates have the ISO order
  return `${cause.trim().replace(/\.?$/, ".")} This page has heard nothing since ${since}, and shows what it knew then.`;
}

/**
 * Show a problem in the page's one place for it. An empty text hides that.
 * @param {string} text
 */
export function showProblem(text) {
  const box = /** @type {HTMLElement} */ (document.getElementById("problem"));
  if (box.textContent !== text) box.textContent = text; // a screen reader announces each change
  box.hidden = !text;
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
