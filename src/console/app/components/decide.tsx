/** The two ways to decide about dead jobs. */
import type { ReactNode } from 'react';
import { ask } from '../state/question.js';
import type { Pick as Picked } from '../state/selection.js';
import { Change } from './small.js';

export const Decide = ({ picks }: { picks: readonly Picked[] }): ReactNode => (
  <>
    <Change look="main" data-key="r" onClick={() => ask({ kind: 'retry', picks })}>
      Retry…
    </Change>
    <Change needs="admin" onClick={() => ask({ kind: 'remove', picks })}>
      Remove…
    </Change>
  </>
);
