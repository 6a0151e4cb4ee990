// Measures the CPU time of this process, which is less sensitive to machine load than throughput is.
export class CpuTime {
  private readonly before = process.cpuUsage();

  /** Returns the CPU microseconds per job since this object was created. */
  perJob(jobCount: number): number {
    const { user, system } = process.cpuUsage(this.before);
    return (user + system) / jobCount;
  }
}
