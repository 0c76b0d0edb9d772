import 'reflect-metadata';
import { Module } from '@nestjs/common';

/** Applies decorators to a method, listed from the top to the bottom, so that an application needs no compiler. */
export function decorate(type, name, ...decorators) {
  const descriptor = Object.getOwnPropertyDescriptor(type.prototype, name);
  Object.defineProperty(type.prototype, name, Reflect.decorate(decorators, type.prototype, name, descriptor));
}

export function createModule(metadata) {
  class AppModule {
    name = 'app';
  }
  Module(metadata)(AppModule);
  return AppModule;
}
