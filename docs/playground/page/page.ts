import type { Chronicle } from '../world/chronicle.js';
import { STORIES, type Story } from '../world/stories.js';
import { showFaults } from './faults.js';
import { fitIntoFrame } from './frame.js';
import { Player } from './player.js';
import { setText } from './set-text.js';
import { Timeline } from './timeline.js';

const FREE_PLAY = { id: 'free', title: 'Try it yourself' };
const FREE_TEXT = 'Pause a process, cut it off from Redis or kill it, and see who gets the lock.';
const SHOWN_EVENTS = 12;

const find = <T extends Element = HTMLElement>(id: string): T => document.getElementById(id) as Element as T;
const play = find<HTMLButtonElement>('play');
const fence = find<HTMLInputElement>('fence');
const speed = find<HTMLSelectElement>('speed');

const storyOfAddress = (): Story | undefined => {
  const id = location.hash.slice(1);
  return id === FREE_PLAY.id ? undefined : (STORIES.find((story) => story.id === id) ?? STORIES[0]);
};

const player = new Player(storyOfAddress());
const timeline = new Timeline(find<SVGSVGElement>('timeline'));
const updateFaults = showFaults(find('faults'), () => player.world);

// The first page of the site shows only the first story, which plays by itself.
if (location.search === '?short') {
  document.body.classList.add('short');
  player.isPlaying = !matchMedia('(prefers-reduced-motion: reduce)').matches;
}
fitIntoFrame();

for (const { id, title } of [...STORIES, FREE_PLAY]) {
  const link = document.createElement('a');
  link.href = `#${id}`;
  link.textContent = title;
  find('stories').append(link);
}

addEventListener('hashchange', () => {
  player.open(storyOfAddress());
  player.isPlaying = true;
});
play.addEventListener('click', () => {
  if (player.isOver) {
    fence.checked = !fence.checked;
    player.world.account.isFenced = fence.checked;
    player.restart();
  }
  player.isPlaying = !player.isPlaying;
});
find('next').addEventListener('click', () => player.toNextEvent());
find('restart').addEventListener('click', () => {
  player.restart();
  player.isPlaying = true;
});
speed.addEventListener('change', () => (player.speed = Number(speed.value)));
fence.addEventListener('change', () => (player.world.account.isFenced = fence.checked));

function show(): void {
  const { world, story, isPlaying, isOver } = player;
  const { account, chronicle } = world;
  for (const link of find('stories').querySelectorAll('a')) {
    if (link.hash === `#${(story ?? FREE_PLAY).id}`) link.setAttribute('aria-current', 'true');
    else link.removeAttribute('aria-current');
  }
  find('faults').hidden = story !== undefined;
  setText(find('text'), story === undefined ? FREE_TEXT : player.text);
  setText(play, isOver ? `Play ${account.isFenced ? 'without' : 'with'} fencing` : isPlaying ? 'Pause' : 'Play');
  setText(find('paid-in'), String(account.paidIn));
  setText(find('balance'), String(account.balance));
  setText(find('lost'), String(account.lost));
  setText(find('refused'), String(account.refused));
  find('lost').classList.toggle('bad', account.lost > 0);
  updateFaults();
  timeline.draw(world);
  showEvents(chronicle);
}

let shown: { chronicle?: Chronicle; count: number } = { count: 0 };

function showEvents(chronicle: Chronicle): void {
  const { count, happenings } = chronicle;
  if (shown.chronicle === chronicle && shown.count === count) return;
  shown = { chronicle, count };
  const rows = happenings.slice(-SHOWN_EVENTS).toReversed();
  find('events').replaceChildren(
    ...rows.map(({ at, who, type, detail }) => {
      const row = document.createElement('li');
      row.className = type;
      for (const text of [`${(at / 1_000).toFixed(2)} s`, who, type, detail]) {
        row.append(Object.assign(document.createElement('span'), { textContent: text }), ' ');
      }
      return row;
    }),
  );
}

/** Two frames may be far apart if the page was hidden. */
const LONGEST_FRAME_MS = 100;

async function run(): Promise<never> {
  let last = performance.now();
  for (;;) {
    show();
    const now = await new Promise(requestAnimationFrame);
    await player.advance(Math.min(LONGEST_FRAME_MS, now - last));
    last = now;
  }
}

void run();
