// The steps of the test in project.rs, which run in the browser against the projects from setup.sh. Each step leaves
// the page on a finished view, so that the test can check its appearance.
window.runStep = (() => {
  const TIMEOUT = 60e3; // ms; less than the harness waits, so that a failure shows the page
  const all = (selector, root = document) => [...(root?.querySelectorAll(selector) ?? [])];
  const main = () => document.querySelector('main');
  const section = title => all('main section').find(one => one.querySelector('h2').textContent.startsWith(title));
  const fail = reason => {
    throw Error(`${reason}\nat ${location.hash}:\n${main().innerText}`);
  };

  async function until(condition, description = condition) {
    const deadline = performance.now() + TIMEOUT;
    for (;;) {
      const value = condition();
      if (value) return value;
      if (performance.now() > deadline) fail(`not in time: ${description}`);
      await new Promise(resolve => setTimeout(resolve, 25));
    }
  }

  /** Waits until a section, or the whole page if `title` is empty, contains all of the texts. */
  const shows = (title, ...texts) =>
    until(() => texts.every(text => (title ? section(title) : main())?.textContent.includes(text)), `${title}: ${texts}`);
  const lacks = (title, ...texts) =>
    texts.forEach(text => (title ? section(title) : main()).outerHTML.includes(text) && fail(`${title} contains ${text}`));
  const heading = text => until(() => main().querySelector('h1')?.textContent === text, `the heading ${text}`);

  async function open(hash, title) {
    location.hash = hash;
    await heading(title);
  }

  async function follow(hash, title) {
    (await until(() => main().querySelector(`a[href="${hash}"]`), `a link to ${hash}`)).click();
    await heading(title);
  }

  async function search(text, title) {
    document.querySelector('.find').click();
    const input = await until(() => document.querySelector('#palette[open] input'));
    input.value = text;
    input.dispatchEvent(new Event('input'));
    await until(() => document.querySelector('#palette [aria-selected=true]')?.textContent === `${title}Project in team`);
    input.dispatchEvent(new KeyboardEvent('keydown', {key: 'Enter'}));
    await heading(title);
  }

  // Another cluster on this machine may have taken the usual ports.
  const linksTo = (title, host) => until(() => all('a.outward', section(title)).some(a => a.hostname === host), `a link to ${host}`);

  /** Asserts that the page has no secret, plain or in base64, and no markup from a user's text, and that it fits the screen. */
  function assertClean() {
    lacks('', 'hush', btoa('hush-k'));
    if (main().querySelector('img, .lines b')) fail('user text became markup');
    if (document.documentElement.scrollWidth > innerWidth) fail('the page is wider than the screen');
    if (all('main .scroll').some(table => table.scrollWidth > table.clientWidth)) fail('a table is wider than the screen');
  }

  const SHOP = '#/project/team/my-shop';
  const BLOG = '#/project/team/blog';

  async function shop() {
    await shows('', '2 of 2 pods are ready.', 'The latest release failed.');
    await linksTo('URLs', 'shop.example.com');
    await shows('Services', 'shop/web:2', 'shop/db:1');
    await shows('Current release', 'Release 2', 'editor', 'Release 3 failed.');
    await shows('Release history', 'Undone', 'Succeeded, current');
    await linksTo('Previews', 'pr-7.shop.example.com');
    await shows('Logs', '<b>web 2</b> started with ***', 'db started');
    await shows('Volumes', 'data', '1Gi');
    lacks('URLs', 'maintenance', 'blog');
    lacks('Services', 'blog', 'wiki');
    assertClean();
  }

  const STEPS = {
    async 'editor-project'() {
      await follow(SHOP, 'my-shop');
      await shop();
      await shows('Volumes', 'Unknown', 'your role cannot read them');
      lacks('Volumes', 'None');
      lacks('', 'disk is full', 'No problems found');
      await follow('#/project/team-preview-pr-7/my-shop', 'my-shop');
      await shows('', 'Preview pr-7 of my-shop');
      await follow(SHOP, 'my-shop');
      await follow('#/workload/Deployment/team/web', 'web');
      await follow(SHOP, 'my-shop');
      await shop();
    },

    async 'editor-release'() {
      await follow(`${SHOP}/1`, 'my-shop, release 1');
      await shows('Changes', '+ deployment/web', '+ statefulset/db');
      // The pod that wrote this line no longer exists.
      await shows('Logs until release 2', '<b>web 1</b> started');
      lacks('Logs', 'wiki started');
      await follow(`${SHOP}/1/2`, 'my-shop, release 1');
      await shows('Changes from release 2 to release 1', 'shop/web:2 -> shop/web:1');
      await shows('', 'Roll back');
      await open(`${SHOP}/3`, 'my-shop, release 3');
      await shows('Logs until it ended', '<b>web 3</b> started');
      await shows('What it attempted', 'env[DB_PASSWORD]');
      assertClean();

      await open(`${BLOG}/2`, 'blog, release 2');
      await shows('Changes', 'stringData.key: changed', 'data.TOKEN: changed', '-> <img src=x onerror=alert(2)>');
      assertClean();

      await open(`${SHOP}/2`, 'my-shop, release 2');
      await shows('Changes from release 1 to release 2', 'shop/web:1 -> shop/web:2');
      await shows('Changes', 'env[DB_PASSWORD].value: changed', 'env[ONLY_IN_1].value: removed', 'env[ONLY_IN_2].value: added');
      await shows('Logs since it started', '<b>web 2</b> started');
      lacks('Changes', 'REGION', 'statefulset');
      assertClean();
    },

    async 'editor-neighbours'() {
      await search('wiki', 'wiki');
      await shows('', '1 of 1 pod is ready.', 'No releases yet', 'No Ingress or route', 'has no volumes', 'wiki started');
      lacks('', 'Release history', 'shop/web', 'db started', 'scaled to 0 replicas');
      await open('#/project/team/nothing', 'nothing');
      await shows('', 'There is no project with this name in team.');
      await open('#/project/default/other', 'other');
      await shows('', 'does not show the namespace default');
      await open(`${SHOP}/9`, 'my-shop, release 9');
      await shows('', 'This release does not exist');

      await open('#/releases', 'Releases');
      await follow(BLOG, 'blog');
      await linksTo('URLs', 'a-rather-long-host-name-that-does-not-fit-on-a-phone.blog.example.com');
      await until(() => section('URLs').querySelector('a.outward + .badge')?.textContent === 'maintenance');
      await shows('Current release', 'Release 2');
      await shows('', 'scaled to 0 replicas');
      await shows('Previews', 'No previews');
      await shows('Volumes', 'has no volumes');
      lacks('', 'shop.example.com', 'Undone');
      assertClean();
    },

    async 'viewer-release'() {
      await search('my-shop', 'my-shop');
      await shop();
      await follow(`${SHOP}/1`, 'my-shop, release 1');
      await shows('Changes', 'releases are stored in Secrets', 'the edit role in team');
      await shows('Logs', '<b>web 1</b> started');
      lacks('', 'Roll back', 'forbidden');
      assertClean();
      await open(`${SHOP}/3`, 'my-shop, release 3');
      await until(() => main().querySelector('.findings')?.textContent.includes('compose.yaml:'), 'the stored finding');
      assertClean();
      await open('#/object/Release.steersman.io/team/my-shop-3', 'my-shop-3');
      await shows('', 'phase: Undone');
      assertClean();
      await open('#/object/Deployment.apps/team/web', 'web');
      await shows('', 'DB_PASSWORD');
      await shows('History', 'shop/web:2');
      assertClean();
    },

    async 'admin-project'() {
      await shows('', 'One release failed.', 'Release 3 of my-shop failed and was undone');
      await follow(SHOP, 'my-shop');
      await shop();
      await until(() => /^\d+ \w+ ago$/.test(section('Volumes').querySelector('td:last-child').textContent));
      await shows('', 'the disk is full');
      // The newer backup has no volumes.
      const link = section('Volumes').querySelector('td:last-child a');
      await follow(link.hash, link.hash.split('/').at(-1));
      await shows('Volumes', 'team/data', 'This backup');
      lacks('', 'objects-only');
    },

    async 'admin-backups'() {
      await open('#/backups', 'Backups');
      await shows('In ', 'objects-only-', 'None', 'full-');
      assertClean();
    },

    async 'admin-lost-backup'() {
      // The page would otherwise keep its listing for half a minute.
      (await import('/js/api.js')).forget();
      await open(SHOP, 'my-shop');
      await until(() => section('Volumes')?.querySelector('td:last-child')?.textContent === 'None');
    },
  };

  return async name => {
    delete document.hidden;
    document.dispatchEvent(new Event('visibilitychange'));
    await STEPS[name]();
    // The dashboard does not redraw a hidden tab. A redraw could move elements while axe measures them.
    Object.defineProperty(document, 'hidden', {value: true, configurable: true});
    return true;
  };
})();
