/** An example of a customer's webhook endpoint. It verifies the signature and deduplicates by event id. */
import { Controller, Headers, HttpCode, Inject, Post, Req, UnauthorizedException } from '@nestjs/common';
import type { RawBodyRequest } from '@nestjs/common';
import { InjectConnection } from '@nestjs/mongoose';
import { ApiExcludeController } from '@nestjs/swagger';
import type { Request } from 'express';
import type { Connection } from 'mongoose';
import { timingSafeEqual } from 'node:crypto';
import { CLOCK, type Clock } from '../../../index.js';
import { SETTINGS_TOKEN, type Settings } from '../settings.js';
import { signatureOf } from '../webhooks.service.js';
import { recordReceipt } from './received_messages.store.js';

/** A webhook whose timestamp is older than this is rejected, to prevent replay attacks. */
const MAX_AGE_SECONDS = 300;

@ApiExcludeController()
@Controller('webhooks/mock')
export class MockReceiverController {
  constructor(
    @InjectConnection() private readonly connection: Connection,
    @Inject(SETTINGS_TOKEN) private readonly settings: Settings,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {}

  @Post()
  @HttpCode(204)
  async receive(
    @Headers('x-webhook-event-id') _id: string,
    @Headers('x-webhook-timestamp') time: string,
    @Headers('x-webhook-signature') signature: string,
    @Req() { rawBody, body }: RawBodyRequest<Request>,
  ): Promise<void> {
    const expected = Buffer.from(signatureOf(this.settings.WEBHOOK_SECRET, time, String(rawBody)));
    const given = Buffer.from(String(signature));
    const seconds = Math.abs(this.clock.now().getTime() / 1_000 - Number(time));
    if (given.length !== expected.length || !timingSafeEqual(given, expected) || !(seconds < MAX_AGE_SECONDS)) {
      throw new UnauthorizedException();
    }
    await recordReceipt(this.connection, _id, (body as { status: string }).status);
  }
}
