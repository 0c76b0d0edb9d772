/**
 * A set of claims or callers that share a key, in order of insertion. Tells whether one more may join, without a walk
 * over the members.
 *
 * It usually has one member or none. Then it needs no table: a Set and its table take 260 bytes for every lock that is
 * held.
 */
export class SharingSet<T extends { readonly maxHolders: number }> implements Iterable<T> {
  size = 0;
  private members: T | Set<T> | undefined = undefined;
  private lowest = Infinity;

  get first(): T | undefined {
    return this.members instanceof Set ? this.members.values().next().value : this.members;
  }

  has(member: T): boolean {
    return this.members instanceof Set ? this.members.has(member) : this.members === member;
  }

  /** Returns whether one more may hold the key beside the members and `others` that are not in this set. */
  canAdmit(maxHolders: number, others = 0): boolean {
    // A shared claim stands for any number of callers, which a claim with a limit could not count.
    if (this.size > 0 && (maxHolders === Infinity) !== (this.lowest === Infinity)) return false;
    return this.size + others < Math.min(this.lowest, maxHolders);
  }

  add(member: T): void {
    if (this.members === undefined) this.members = member;
    else if (this.members instanceof Set) this.members.add(member);
    else if (this.members !== member) this.members = new Set([this.members, member]);
    this.size = this.members instanceof Set ? this.members.size : 1;
    this.lowest = Math.min(this.lowest, member.maxHolders);
  }

  delete(member: T): void {
    const { members } = this;
    if (members instanceof Set ? !members.delete(member) : members !== member) return;
    this.size -= 1;
    if (this.size === 0) {
      this.members = undefined;
      this.lowest = Infinity;
    } else if (member.maxHolders === this.lowest) this.findLowest();
  }

  private findLowest(): void {
    const before = this.lowest;
    this.lowest = Infinity;
    for (const { maxHolders } of this) {
      this.lowest = Math.min(this.lowest, maxHolders);
      // Most members of a crowd have the same.
      if (this.lowest === before) return;
    }
  }

  [Symbol.iterator](): Iterator<T> {
    if (this.members === undefined) return [][Symbol.iterator]();
    return (this.members instanceof Set ? this.members : [this.members])[Symbol.iterator]();
  }
}
