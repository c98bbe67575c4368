// Copies links that other people can open. The address bar of a local playground holds a loopback address, so the
// server states in `data-site-url` where students find the playground.

/** How long a button reports that its link was copied, in ms. */
const CONFIRMATION_MS = 4000;
const LOOPBACK_HOSTS = ["127.0.0.1", "localhost", "[::1]"];
const LABEL = "Copy the link";

/**
 * Makes `button` copy a link with the URL fragment that `getFragment` returns or resolves to. Returns the button.
 * @param {HTMLButtonElement} button
 * @param {() => string | Promise<string>} getFragment
 */
export function setUpCopyButton(button, getFragment) {
  const { siteUrl } = document.documentElement.dataset;
  const isLocal = !siteUrl && LOOPBACK_HOSTS.includes(location.hostname);
  if (isLocal) button.title = "For links that students can open, start the playground with --site-url or --class.";
  const onclick = async () => {
    const link = (siteUrl || location.href.split("#")[0]) + (await getFragment());
    try {
      await navigator.clipboard.writeText(link);
    } catch {
      // Browsers offer no clipboard to a page that another machine serves over plain HTTP.
      prompt("Copy this link:", link);
      return;
    }
    button.textContent = isLocal ? "Copied (this computer only)" : "Copied";
    setTimeout(() => (button.textContent = LABEL), CONFIRMATION_MS);
  };
  return Object.assign(button, { type: "button", textContent: LABEL, onclick });
}
