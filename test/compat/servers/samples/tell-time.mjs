// Loaded by `node --import`. Replies to each message with the time of the process, after its due timers have fired.
process.on('message', () => setTimeout(() => process.send(Date.now()), 1));
process.channel.unref();
