// Topic helpers that wait until the broker is ready. Just after startup or topic creation, the metadata may omit a
// topic or list a leader that is not serving yet. KafkaJS does not wait in either case.
import type { Admin, ITopicConfig } from 'kafkajs';
import { setTimeout as delay } from 'node:timers/promises';

/** Creates the topics and waits until every partition is ready. */
export async function createTopics(admin: Admin, topics: ITopicConfig[]): Promise<void> {
  await admin.createTopics({ topics, waitForLeaders: false });
  for (const { topic } of topics) await sizeOfTopic(admin, topic);
}

/** Returns the number of records in a topic. Retries until every partition is ready. */
export async function sizeOfTopic(admin: Admin, topic: string, deadlineMs = 60_000): Promise<number> {
  const end = performance.now() + deadlineMs;
  for (;;) {
    try {
      const offsets = await admin.fetchTopicOffsets(topic);
      return offsets.reduce((sum, { high }) => sum + Number(high), 0);
    } catch (error) {
      if (performance.now() > end) throw error;
      await delay(50);
    }
  }
}
