/** The Retry and Skip buttons for dead jobs. */
import type { ReactNode } from 'react';
import { ask } from '../state/question.js';
import type { SelectionItem } from '../state/selection.js';
import { Change } from './small.js';

export const Decide = ({ selection }: { selection: readonly SelectionItem[] }): ReactNode => (
  <>
    <Change variant="main" data-key="r" onClick={() => ask({ kind: 'retry', selection })}>
      Retry…
    </Change>
    <Change minRole="admin" onClick={() => ask({ kind: 'skip', selection })}>
      Skip…
    </Change>
  </>
);
