// A test file for Jest, in an application that has Suites.
require('reflect-metadata');
const { Injectable } = require('@nestjs/common');
const { Cron } = require('@nestjs/schedule');
const { TestBed } = require('@suites/unit');
const { LeaderElection, Locked, OnOneInstance, WithoutOverlapping } = require('nestjs-locked');

it('calls a method of a class that has every decorator', async () => {
  class Invoices {
    async send() {
      return 'sent';
    }

    onLeadershipAcquired() {}
  }
  const { prototype } = Invoices;
  const decorators = [Cron('0 6 * * *'), OnOneInstance(), WithoutOverlapping(), Locked('invoices')];
  const descriptor = Object.getOwnPropertyDescriptor(prototype, 'send');
  Object.defineProperty(prototype, 'send', Reflect.decorate(decorators, prototype, 'send', descriptor));
  Reflect.decorate([Injectable(), LeaderElection('sender')], Invoices);

  const { unit } = await TestBed.solitary(Invoices).compile();
  expect(await unit.send()).toBe('sent');
}, 120_000);
