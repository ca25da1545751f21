// @ts-check
// The notice that the page's script has failed. Without it, the lessons would stay blank, and the
// console would keep showing a healthy cluster that may be long gone.
//
// This is a classic script without imports, so that it runs before the modules, and also when one
// of them cannot be loaded or parsed.

/** @param {string} cause */
function showFailure(cause) {
  const notice = document.getElementById("failure");
  const words = document.getElementById("failure-cause");
  // Later errors usually follow from the first.
  if (!notice?.hidden || !words) return;
  words.textContent = cause;
  notice.hidden = false;
  document.getElementById("starting")?.remove();
}

/** @param {Event} event */
function onError(event) {
  if (event instanceof ErrorEvent) {
    // Browsers report a layout that needs one more frame in the same way, but it is harmless.
    if (!event.message.startsWith("ResizeObserver")) showFailure(event.message);
  } else if (event.target instanceof HTMLScriptElement) {
    showFailure("A script could not be loaded.");
  }
}

// The error of a script element does not bubble, so it must be captured.
addEventListener("error", onError, true);
addEventListener("unhandledrejection", (event) => showFailure(String(event.reason)));
document.getElementById("reload")?.addEventListener("click", () => location.reload());
