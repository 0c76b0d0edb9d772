// `npm run typecheck` compiles this file, which is never run. An @ts-expect-error without an error is an error.
import { EMPTY, type Observable } from 'rxjs';
import { Locked } from 'nestjs-locked';

interface HasId {
  readonly id: string;
}

export abstract class CrudService<T extends HasId> {
  private readonly table = 'orders';

  @Locked((entity: HasId) => entity.id)
  async parameter(entity: T): Promise<T> {
    return entity;
  }

  @Locked((entity) => entity.id)
  async untyped(entity: T): Promise<T> {
    return entity;
  }

  @Locked((entity: T) => entity.id)
  async typeParameter(entity: T): Promise<T> {
    return entity;
  }

  @Locked<CrudService<T>['inferred']>((entity) => entity.id)
  async inferred(entity: T): Promise<T> {
    return entity;
  }

  @Locked((entities: readonly HasId[]) => entities.map(({ id }) => id))
  async list(entities: readonly T[]): Promise<readonly T[]> {
    return entities;
  }

  @Locked(({ entity }: { readonly entity: HasId }) => entity.id)
  async property({ entity }: { readonly entity: T }): Promise<T> {
    return entity;
  }

  @Locked((id: string, _patch: Partial<HasId>) => id)
  async mapped(_id: T['id'], _patch: Partial<T>): Promise<void> {}

  @Locked(function (this: CrudService<HasId>, entity: HasId) {
    return `${this.table}:${entity.id}`;
  })
  async instance(entity: T): Promise<T> {
    return entity;
  }

  @Locked((id: string) => id, { onBusy: 'skip' })
  async skipped(_id: string): Promise<T | undefined> {
    return undefined;
  }

  @Locked((id: string) => id, { onBusy: () => null })
  answeredObservable(_id: string): Observable<T | null> {
    return EMPTY;
  }

  @Locked((id: string) => id, { onBusy: () => null })
  async *answeredGenerator(_id: string): AsyncGenerator<T | null> {}

  @Locked((entity: HasId) => entity.id, { onBusy: 'skip' })
  async *generated(entity: T): AsyncGenerator<T> {
    yield entity;
  }

  @Locked((entity: HasId) => entity.id, { signal: (_entity: HasId, signal: AbortSignal) => signal })
  async aborted(entity: T, _signal: AbortSignal): Promise<T> {
    return entity;
  }

  // @ts-expect-error: no type with an id is a Date
  @Locked((date: Date) => date.toISOString())
  async otherParameter(entity: T): Promise<T> {
    return entity;
  }

  // @ts-expect-error: a list is never undefined
  @Locked((id: string) => id, { onBusy: 'skip' })
  async neverSkipped(_id: string): Promise<T[]> {
    return [];
  }

  protected abstract observe(entity: T): Observable<T>;
}
