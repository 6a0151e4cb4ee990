// The root module of `npm run dev`. It extends the sample application with targets that fail on purpose, example
// schedules, and a route that recreates missing example jobs.
import { Controller, HttpCode, Inject, Injectable, Module, Post, type OnModuleInit } from '@nestjs/common';
import { ApiTags } from '@nestjs/swagger';
import { AppModule } from '../../src/app.module.js';
import { JobTargetsRegistry, SideEffectService } from '../../src/index.js';
import { Schedule, SchedulesService } from '../../src/entries/schedules.js';
import { EXAMPLE_TARGETS, exampleJobs } from './example_targets.js';

@Injectable()
class ExampleTargets implements OnModuleInit {
  constructor(@Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry) {}

  onModuleInit(): void {
    for (const target of EXAMPLE_TARGETS) this.targets.register(target);
  }
}

@Injectable()
class Schedules {
  /** Runs every ten seconds, so that the console has a past run to show soon after startup. */
  @Schedule({ code: 'stock_check', cron: '*/10 * * * * *' })
  async checkStock(): Promise<void> {}

  /** An example of a disabled schedule. seed.ts disables it at startup. */
  @Schedule({ code: 'weekly_invoices', cron: '0 6 * * MON' })
  async sendInvoices(): Promise<void> {}
}

@ApiTags('dev')
@Controller({ path: 'dev', version: '1' })
class SeedController {
  constructor(
    @Inject(SideEffectService) private readonly sideEffect: SideEffectService,
    @Inject(SchedulesService) private readonly schedules: SchedulesService,
  ) {}

  @Post('seed')
  @HttpCode(200)
  async seed(): Promise<{ added: number }> {
    const results = await this.sideEffect.enqueueMany(exampleJobs());
    await this.schedules.set({
      target: 'reminders:send',
      name: 'customer 17',
      cron: '0 8 * * MON',
      payload: { customer: '17' },
    });
    return { added: results.filter(({ inserted }) => inserted).length };
  }
}

@Module({ imports: [AppModule], providers: [ExampleTargets, Schedules], controllers: [SeedController] })
export class DevModule {}
