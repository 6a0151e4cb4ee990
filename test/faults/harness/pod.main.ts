/**
 * Entry point of a test pod's process; the application is in pod_nest_app.ts. `Date` is patched before the engine and
 * the driver are loaded, so that no code in the process sees the real time.
 */
import type { PodSettings, ToPod } from './pod_settings.js';

const settings = JSON.parse(process.argv[2]!) as PodSettings;
let offset = settings.clock_offset_ms;

const RealDate = Date;
const realNow = RealDate.now.bind(RealDate);

class SkewedDate extends RealDate {
  constructor(...args: []) {
    super(...(args.length === 0 ? ([realNow() + offset] as unknown as []) : args));
  }
  static override now(): number {
    return realNow() + offset;
  }
}
if (offset !== 0) globalThis.Date = SkewedDate as unknown as DateConstructor;

process.on('message', (message: ToPod) => {
  if (message.do !== 'clock') return;
  offset = message.offset_ms;
  globalThis.Date = SkewedDate as unknown as DateConstructor;
});

try {
  const { runPod } = await import('./pod_nest_app.js');
  await runPod(settings);
} catch (error) {
  // Exit explicitly. The open IPC channel would keep the process alive, and the test would keep waiting for it.
  console.error('pod failed to start:', error);
  process.exit(1);
}
