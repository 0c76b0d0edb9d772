import { Injectable } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { LockModule, OnOneInstance } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';

const sendEmail = vi.fn();

@Injectable()
class ReportsService {
  @Cron('0 6 * * *')
  @OnOneInstance()
  async send(): Promise<void> {
    sendEmail();
  }
}

afterEach(() => {
  vi.useRealTimers();
});

it('sends one report although two replicas are running', async () => {
  vi.useFakeTimers({ now: new Date('2026-12-24T05:59:59') });
  const backend = new TestingBackend();
  for (let replica = 0; replica < 2; replica++) {
    const moduleRef = await Test.createTestingModule({
      imports: [ScheduleModule.forRoot(), LockModule.forRoot({ backend })],
      providers: [ReportsService],
    }).compile();
    await moduleRef.init();
  }

  await vi.advanceTimersByTimeAsync(2_000);
  expect(sendEmail).toHaveBeenCalledTimes(1);
});
