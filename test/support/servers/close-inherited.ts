/**
 * Bash code that closes all inherited files except stdin, stdout and stderr. The ZooKeeper driver opens sockets that
 * child processes inherit. Such a socket would go on causing events in the parent, under a number that another socket
 * has by then.
 */
export const CLOSE_INHERITED =
  'for file in /proc/$$/fd/*; do number=${file##*/}; [ "$number" -gt 2 ] && eval "exec $number>&-"; done;';
