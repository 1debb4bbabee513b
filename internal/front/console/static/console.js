// Everything works without this: it asks before what cannot be undone, keeps figures fresh, and adds keys.
'use strict';

// No header names the time zone of a browser, so a cookie does. The first page comes again with the right times.
const zone = `rmq_zone=${Intl.DateTimeFormat().resolvedOptions().timeZone}`;
const zoneIsKnown = () => document.cookie.split('; ').includes(zone);
if (!zoneIsKnown()) {
	document.cookie = `${zone}; path=/; max-age=31536000; samesite=lax`;
	if (zoneIsKnown()) addEventListener('load', () => location.reload()); // else the browser takes no cookies
}

document.addEventListener('submit', (e) => {
	const question = e.submitter?.dataset.ask ?? e.target.dataset.ask;
	if (question && !confirm(question)) e.preventDefault();
});

// A box that ticks all others of a name.
for (const box of document.querySelectorAll('[data-all]')) {
	box.parentElement.hidden = false;
	box.addEventListener('change', () => {
		for (const other of box.form.querySelectorAll(`[name=${box.dataset.all}]`)) other.checked = box.checked;
	});
}

// "/" goes to the search, 1 to 9 to the pages.
document.addEventListener('keydown', (e) => {
	if (e.ctrlKey || e.metaKey || e.altKey || e.target.closest('input, select, textarea')) return;
	const to = e.key === '/' ? document.querySelector('input[type=search]') : document.querySelectorAll('nav a')[e.key - 1];
	if (!to) return;
	e.preventDefault();
	if (to.href) to.click();
	else to.focus();
});

// Parts with data-live are read again while somebody looks at them. The time of the page advances only together with all of
// them, and a page that is not renewed is marked as old.
const live = document.querySelector('[data-live]') !== null;
const period = 5000;
const oldAfter = live ? 20000 : 300000;
let readAt = Date.now();

function markOld() {
	const notice = document.getElementById('old');
	if (!notice) return;
	notice.className = 'bad';
	notice.hidden = false;
}

async function refresh() {
	try {
		const response = await fetch(location.href, {headers: {Accept: 'text/html'}, signal: AbortSignal.timeout(30000)});
		if (response.status === 401) return location.reload(); // the login has ended
		const page = new DOMParser().parseFromString(await response.text(), 'text/html');
		const error = page.getElementById('error');
		if (error) document.getElementById('error').replaceWith(error);
		if (!response.ok || !error) return markOld();
		for (const old of document.querySelectorAll('[data-live], #old')) {
			const now = page.getElementById(old.id);
			if (!now) old.hidden = true;
			else if (!old.matches('.charts:hover')) old.replaceWith(now); // somebody reads its values
		}
		document.querySelector('footer').replaceWith(page.querySelector('footer'));
		readAt = Date.now();
	} catch {
		markOld();
	}
}

async function keepFresh() {
	if (!document.hidden && !document.querySelector('[data-live] :focus-visible')) await refresh();
	setTimeout(keepFresh, period);
}

if (live) setTimeout(keepFresh, period);
setInterval(() => {
	if (Date.now() - readAt > oldAfter) markOld();
}, 1000);
