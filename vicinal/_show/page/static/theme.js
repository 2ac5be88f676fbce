// Apply the saved theme before the first paint, to avoid a flash. A module would be deferred, so this is a
// plain script.
(() => {
  let chosen = "auto";
  try {
    chosen = localStorage.getItem("vicinal-theme") || "auto";
  } catch {
    // Local storage is disabled, so use the system theme.
  }
  document.documentElement.dataset.theme = chosen;
})();
