// Long lists show their first items, say how many there are, and grow on request.
import {count, h} from './dom.js';

/** The number of pages that each list shows, if it is more than one. */
const pages = new Map();

addEventListener('hashchange', () => pages.clear());
addEventListener('click', ({target}) => {
  const id = target.closest('[data-more]')?.dataset.more;
  if (!id) return;
  pages.set(id, pagesOf(id) + 1);
  dispatchEvent(new CustomEvent('news'));
});

/** Returns how many pages of a list to show. `id` identifies the list on its screen. */
export const pagesOf = id => pages.get(id) ?? 1;

/** Returns a notice that a list is cut short, with the button that adds a page. */
export const more = (id, text) => h('p.empty.paging', text, h('button.button', {'data-more': id}, 'Show more'));

/** Passes the first pages of `items` to `view`, and adds a notice if there are more. */
export function paged(id, items, size, view) {
  const shown = items.slice(0, size * pagesOf(id));
  return [view(shown), shown.length < items.length && more(id, `Showing ${count(shown.length)} of ${count(items.length)}.`)];
}
