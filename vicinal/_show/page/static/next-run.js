// The offer of a later run. A script serves each of its runs at the same address, and so does Docker Compose.
// @ts-check

import { request } from "./requests.js";

const POLL = 2000; // milliseconds

/**
 * Keep asking which run the server has, and show the button whenever that is not this tab's.
 * @param {HTMLButtonElement} button
 * @param {string} id of this tab's run
 */
export function offerNextRun(button, id) {
  button.addEventListener("click", () => location.reload());
  const look = async () => {
    if (!document.hidden) {
      const served = /** @type {{ run: string, title: string } | undefined} */ ((await request("served")).data);
      button.hidden = served === undefined || served.run === id;
      button.textContent = `Show the newest run: ${served?.title}`;
    }
    setTimeout(look, POLL);
  };
  setTimeout(look, POLL);
}
