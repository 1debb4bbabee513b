// Everything works without this: it keeps figures fresh, notices a server that is gone, and adds keys.
'use strict';

// A reload would send a rejected form again.
const reopen = () => location.replace(location.pathname + location.search);

// No header names the time zone of a browser, so a cookie does. The first page comes again with the right times.
const zone = `rmq_zone=${Intl.DateTimeFormat().resolvedOptions().timeZone}`;
const zoneIsKnown = () => document.cookie.split('; ').includes(zone);
if (!zoneIsKnown()) {
	document.cookie = `${zone}; path=/; max-age=31536000; samesite=lax`;
	if (zoneIsKnown()) addEventListener('load', reopen); // else the browser takes no cookies
}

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

// What was typed outlives the login form that follows a restart of the server, for the same login and page.
const typedFields = () => document.querySelectorAll('main form[method=post] :is(input:not([type=hidden], [type=password], [type=checkbox]), textarea)');
const draft = `${document.body.dataset.login} ${location.pathname}${location.search}`;

function keepDraft() {
	const typed = [...typedFields()].filter((f) => f.value !== f.defaultValue || f.closest('details')?.open && f.value);
	sessionStorage.setItem('rmq_draft', JSON.stringify({of: draft, typed: typed.map((f) => [f.name, f.value])}));
}

if ('login' in document.body.dataset) {
	const kept = JSON.parse(sessionStorage.getItem('rmq_draft'));
	sessionStorage.removeItem('rmq_draft');
	const typed = new Map(kept?.of === draft ? kept.typed : []); // the page after a success has another address
	for (const field of typedFields()) {
		if (!typed.has(field.name)) continue;
		field.value = typed.get(field.name);
		field.closest('details')?.setAttribute('open', '');
	}
	document.querySelector('main').addEventListener('submit', (e) => e.target.method === 'post' && keepDraft());
}

// Parts with data-live are read again while somebody looks at them. The time of the page advances only together with all of
// them, and a page that is not renewed is marked as old. A page without such parts only asks whether its server responds.
const live = document.querySelector('[data-live]') !== null;
const failed = 'retry' in document.body.dataset;
const period = 5000;
const oldAfter = live ? 20000 : 300000;
let readAt = Date.now();

function mark(old, gone = false) {
	const notice = document.getElementById('old');
	if (!notice) return;
	notice.className = 'bad';
	notice.hidden = !old;
	document.getElementById('gone').hidden = !gone;
}

// renew replaces a part, and keeps the keyboard on the same link.
function renew(old, now) {
	const focused = old.contains(document.activeElement) && document.activeElement.href;
	old.replaceWith(now);
	if (focused) [...now.querySelectorAll('a')].find((a) => a.href === focused)?.focus({preventScroll: true});
}

async function refresh() {
	let response, page;
	try {
		response = await fetch(live || failed ? location.href : '/alive', {headers: {Accept: 'text/html'}, signal: AbortSignal.timeout(15000)});
		page = new DOMParser().parseFromString(await response.text(), 'text/html');
	} catch {
		return mark(true, true);
	}
	if (response.status === 401) keepDraft(); // the login has ended
	if (response.status === 401 || failed && response.ok) return reopen();
	const error = page.getElementById('error');
	if (!error) return mark(true, true); // a proxy has responded in place of the server
	if (live || !response.ok) document.getElementById('error').replaceWith(error);
	if (!response.ok) return mark(true);

	// A new process has new tokens. Those of another login, from another tab, are not for the forms of this page.
	if (page.body.dataset.login === document.body.dataset.login) {
		for (const field of document.querySelectorAll('[name=token]')) field.value = page.body.dataset.token;
	}
	if (!live) {
		document.getElementById('error').replaceWith(firstError);
		return mark(Date.now() - readAt > oldAfter);
	}
	for (const old of document.querySelectorAll('[data-live], #old')) {
		const now = page.getElementById(old.id);
		if (!now) old.hidden = true;
		else if (!old.matches('.charts:hover')) renew(old, now); // somebody reads its values
	}
	document.querySelector('footer').replaceWith(page.querySelector('footer'));
	readAt = Date.now();
}

async function keepFresh() {
	if (!document.hidden) await refresh();
	setTimeout(keepFresh, period);
}

const firstError = document.getElementById('error');
if (failed || document.getElementById('old')) setTimeout(keepFresh, period);
setInterval(() => {
	if (Date.now() - readAt > oldAfter && document.getElementById('old')?.hidden) mark(true);
}, 1000);
