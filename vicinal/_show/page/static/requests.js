// Requests to the page's server.
// @ts-check

/**
 * Return the JSON at an address as `data`, or else a `problem` in words for the reader.
 * @param {string} address
 * @returns {Promise<{ data?: unknown, problem: string }>}
 */
export async function request(address) {
  try {
    const answer = await fetch(address);
    return answer.ok ? { data: await answer.json(), problem: "" } : { problem: await answer.text() };
  } catch {
    return { problem: "The page's server does not answer." };
  }
}
