import { QueueEventsHost, QueueEventsListener } from '@nestjs/bullmq';

/** Receives the events of the queue, so that a request can wait for the result of its job. */
@QueueEventsListener('invoices')
export class InvoiceEventsListener extends QueueEventsHost {}
