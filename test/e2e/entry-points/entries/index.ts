import { bullmqEntryPoints } from './bullmq.js';
import { cqrsEntryPoints } from './cqrs.js';
import { gatewayEntryPoints } from './gateways.js';
import { graphqlEntryPoints } from './graphql.js';
import { httpEntryPoints } from './http.js';
import { microserviceEntryPoints } from './microservices.js';
import { scheduleEntryPoints } from './schedule.js';
import { standaloneEntryPoints } from './standalone.js';

/** All ways in which Nest calls a method. */
export const entries = {
  ...httpEntryPoints,
  ...graphqlEntryPoints,
  ...microserviceEntryPoints,
  ...gatewayEntryPoints,
  ...scheduleEntryPoints,
  ...bullmqEntryPoints,
  ...cqrsEntryPoints,
  ...standaloneEntryPoints,
};

export type EntryPointName = keyof typeof entries;

export const entryPoints = Object.keys(entries) as EntryPointName[];
