import { io } from '/socket.io/socket.io.esm.min.js';

/** @type {(id: string) => any} */
const $ = id => document.getElementById(id);
const socket = io({ autoConnect: false, auth: send => send({ name: $('name').value }) });
let room = 'general';

// append() inserts a string as text, never as HTML.
function element(tag, className, ...children) {
  const node = Object.assign(document.createElement(tag), { className });
  node.append(...children);
  return node;
}

function person({ name, instance }, className, detail) {
  const letters = [...name];
  const avatar = element('span', 'avatar', letters[0].toUpperCase());
  avatar.style.setProperty(
    '--hue',
    letters.reduce((hue, c) => (hue * 31 + c.codePointAt(0)) % 360, 0),
  );
  const heading = element('div', '', element('bdi', 'name', name), element('small', '', instance));
  return element('div', className, avatar, element('div', '', heading, element('p', '', detail)));
}

function show(node) {
  $('messages').append(node);
  if ($('messages').children.length > 500) $('messages').firstChild.remove();
  node.scrollIntoView();
}

function enter(next) {
  if (next !== room) $('messages').replaceChildren();
  room = next;
  $('room').textContent = `# ${room}`;
  for (const button of $('rooms').children) button.ariaCurrent = button.value === room;
  if (socket.connected) socket.emit('enter', room);
  $('text').focus();
}

function setStatus(text) {
  $('status').textContent = text;
  $('status').className = socket.connected ? 'connected' : '';
  $('send').disabled = !socket.connected;
}

socket.on('welcome', ({ rooms, instance }) => {
  const button = value => Object.assign(element('button', '', `# ${value}`), { value, onclick: () => enter(value) });
  $('rooms').replaceChildren(...rooms.map(button));
  setStatus(`Connected to ${instance}`);
  enter(room);
});
socket.on('disconnect', () => {
  setStatus('Reconnecting…');
  $('users').replaceChildren();
  show(element('p', 'notice', 'The connection was lost. You miss the messages until it is back.'));
});
socket.on('gap', () => show(element('p', 'notice', 'An instance was unreachable. Some messages may be missing.')));
socket.on('message', message => {
  if (message.room === room)
    show(person(message, message.from === socket.id ? 'message own' : 'message', message.text));
});
socket.on('users', users => {
  users.sort((a, b) => a.name.localeCompare(b.name));
  $('users').replaceChildren(...users.map(user => person(user, 'user', `# ${user.room}`)));
});

$('compose').onsubmit = event => {
  event.preventDefault();
  socket.emit('say', $('text').value);
  $('text').value = '';
};
$('login').onclose = () => socket.connect();
$('login').showModal();
