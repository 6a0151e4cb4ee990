// Measures the CPU time of this process. Other load on the machine affects CPU time less than it affects throughput.
export class CpuTime {
  private readonly before = process.cpuUsage();

  /** Returns the CPU microseconds per job since this object was created. */
  perJob(jobCount: number): number {
    const { user, system } = process.cpuUsage(this.before);
    return (user + system) / jobCount;
  }
}
