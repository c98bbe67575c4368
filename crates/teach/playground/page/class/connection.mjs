// The requests of the pages of a class. The server holds all state, so a page recovers by requesting its view again.

/** The times within which a reachable server answers, in ms. It holds a poll for at most 25 s. */
const TIMEOUT_MS = { refresh: 3000, poll: 30_000, action: 10_000 };
const RETRY_DELAY_MS = 1000;

/**
 * Sends an action. Returns the reason why it was not acknowledged, or an empty string if it was.
 * @param {string | URL} url
 * @param {object} action
 * @returns {Promise<string>}
 */
export async function send(url, action) {
  const controller = new AbortController();
  const timer = setTimeout(() => controller.abort(), TIMEOUT_MS.action);
  try {
    const headers = { "content-type": "application/json" };
    const response = await fetch(url, {
      method: "POST",
      headers,
      body: JSON.stringify(action),
      signal: controller.signal,
    });
    const { message = "" } = await response.json();
    return message;
  } catch {
    return "No response from the server. Try again.";
  } finally {
    clearTimeout(timer);
  }
}

/**
 * Long-polls a view for as long as the page is open.
 * @template View
 */
export class ViewSubscription {
  #controller = new AbortController();
  /** The version of the last view. Without one, the server responds at once. */
  #version = "";
  /** @type {number | null} A shorter timeout for polls, while the view is known to change that often. */
  pollTimeoutMs = null;

  /**
   * @param {string | URL} url
   * @param {{ onView: (view: View) => void, onOffline: () => void }} listeners
   */
  constructor(url, listeners) {
    this.url = url;
    this.listeners = listeners;
    this.#run();
  }

  /** Requests the view now, even if it has not changed. */
  refresh() {
    this.#controller.abort();
  }

  async #run() {
    while (true) {
      const update = await this.#poll();
      this.#version = update?.version ?? "";
      if (update) this.listeners.onView(update.view);
    }
  }

  /** @returns {Promise<{ version: string, view: View } | null>} */
  async #poll() {
    this.#controller = new AbortController();
    const timeoutMs = this.#version ? (this.pollTimeoutMs ?? TIMEOUT_MS.poll) : TIMEOUT_MS.refresh;
    const timer = setTimeout(() => this.#handleTimeout(), timeoutMs);

    try {
      const response = await fetch(`${this.url}?${this.#version}`, { signal: this.#controller.signal });
      if (response.ok) return await response.json();
    } catch (error) {
      if (error.name === "AbortError") return null;
    } finally {
      clearTimeout(timer);
    }

    this.listeners.onOffline();
    await new Promise((resolve) => setTimeout(resolve, RETRY_DELAY_MS));
    return null;
  }

  /** If packets are dropped silently, a request hangs instead of failing. Only a late refresh proves that. */
  #handleTimeout() {
    if (!this.#version) this.listeners.onOffline();
    this.refresh();
  }
}
