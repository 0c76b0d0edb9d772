import { cqrsEntryPoints } from './cqrs.js';
import { gatewayEntryPoints } from './gateways.js';
import { graphqlEntryPoints } from './graphql.js';
import { httpEntryPoints } from './http.js';
import { tcpEntryPoints } from './microservices.js';
import { scheduleEntryPoints } from './schedule.js';
import { standaloneEntryPoints } from './standalone.js';

/** The ways in which Nest calls a method that need no server. */
export const entriesWithoutServer = {
  ...httpEntryPoints,
  ...graphqlEntryPoints,
  ...tcpEntryPoints,
  ...gatewayEntryPoints,
  ...scheduleEntryPoints,
  ...cqrsEntryPoints,
  ...standaloneEntryPoints,
};
