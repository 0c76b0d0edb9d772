import { describe, expect, it } from '@jest/globals';
import { Player } from '../../docs/playground/page/player.js';
import { STORIES } from '../../docs/playground/world/stories.js';

const FRAME_MS = 100;
const MOST_FRAMES = 3_000;

describe('a story of the playground', () => {
  it.each([
    { id: 'pause', refused: 1, lostUnfenced: 10 },
    { id: 'crash', refused: 0, lostUnfenced: 0 },
    { id: 'cut', refused: 1, lostUnfenced: 10 },
    { id: 'failover', refused: 1, lostUnfenced: 10 },
  ])('"$id" loses no money if the account checks fencing tokens', async ({ id, refused, lostUnfenced }) => {
    expect(await play(id, { isFenced: true })).toEqual({ lost: 0, refused });
    expect(await play(id, { isFenced: false })).toEqual({ lost: lostUnfenced, refused: 0 });
  });
});

/** Plays a story to its end. Returns how much money was lost, and how many writes were refused. */
async function play(id: string, { isFenced }: { readonly isFenced: boolean }): Promise<object> {
  const player = new Player(STORIES.find((story) => story.id === id));
  player.world.account.isFenced = isFenced;
  player.isPlaying = true;
  for (let frame = 0; frame < MOST_FRAMES && !player.isOver; frame += 1) await player.advance(FRAME_MS);
  expect(player.isOver).toBe(true);
  const { lost, refused } = player.world.account;
  return { lost, refused };
}
