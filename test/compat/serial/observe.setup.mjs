// Gives each testing module the @nestjs/observe of `nest new`. @nestjs/testing has no option for that.
import { types } from 'node:util';
import { afterAll, expect } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { TestingInjector } from '@nestjs/testing/testing-injector.js';
import { createOfflineObserve } from '../../support/orms/observe.mjs';

const { module, instrument } = createOfflineObserve();
const { createTestingModule } = Test;
const { setContainer } = TestingInjector.prototype;
const { error } = Logger.prototype;
let proxyCount = 0;

Test.createTestingModule = (metadata, options) =>
  createTestingModule.call(
    Test,
    { ...metadata, imports: [module, ...(metadata.imports ?? [])] },
    { ...options, instrument },
  );

TestingInjector.prototype.setContainer = function (container) {
  setContainer.call(this, container);
  this.instanceDecorator = (instance) => {
    const decorated = instrument.instanceDecorator(instance);
    if (types.isProxy(decorated)) proxyCount += 1;
    return decorated;
  };
};

// @nestjs/observe logs this error for a message that a guard refuses, also without a lock, after a delay that varies.
Logger.prototype.error = function (message, ...rest) {
  const isAboutSpans = typeof message === 'string' && message.includes('produced no spans');
  if (!isAboutSpans) error.call(this, message, ...rest);
};

afterAll(() => expect(proxyCount).toBeGreaterThan(0));
