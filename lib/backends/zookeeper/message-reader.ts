const LENGTH_BYTES = 4;

/** Splits the data of a connection into ZooKeeper messages. Each message starts with the length of its remainder. */
export class MessageReader {
  /** The first bytes of a message that has not arrived completely. */
  private partialMessage: Buffer = Buffer.alloc(0);

  /** Returns the messages that `bytes` completes, including their length prefixes. */
  read(bytes: Buffer): Buffer[] {
    const messages: Buffer[] = [];
    let rest = this.partialMessage.length === 0 ? bytes : Buffer.concat([this.partialMessage, bytes]);
    while (rest.length >= LENGTH_BYTES) {
      const end = LENGTH_BYTES + rest.readUInt32BE();
      if (rest.length < end) break;
      messages.push(rest.subarray(0, end));
      rest = rest.subarray(end);
    }
    this.partialMessage = rest;
    return messages;
  }
}
