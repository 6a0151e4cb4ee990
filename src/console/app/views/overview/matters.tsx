/** What needs a person stands on the one sheet of the page; beside it what the engine deals with itself. */
import type { ReactNode } from 'react';
import type { Matter } from '../../../../admin/contract/index.js';
import { Icon } from '../../components/icon.js';
import { Change, When } from '../../components/small.js';
import { WhatToDo } from '../../components/what_to_do.js';
import { useTimes } from '../../state/times.js';
import { ask } from '../../state/question.js';
import { matterWords } from '../../messages/matters.js';
import { nameIn } from '../../messages/runbook.js';

/** The same matter an answer later, whatever its numbers are by then. */
export const matterId = (matter: Matter): string =>
  [
    matter.kind,
    'target' in matter && matter.target,
    'code' in matter && matter.code,
    'pod' in matter && matter.pod,
  ].join();

export const Needs = ({ matters }: { matters: readonly Matter[] }): ReactNode => (
  <ol className="needs">
    {matters.map((matter) => (
      <Need key={matterId(matter)} matter={matter} />
    ))}
  </ol>
);

function Need({ matter }: { matter: Matter }): ReactNode {
  const { icon, subject, title, text, since, action, href } = matterWords(matter, useTimes());
  return (
    <li>
      <Icon name={icon} />
      <div>
        <h2>
          {title} {subject && <span>{subject}</span>}
        </h2>
        <p>
          {text} <WhatToDo about={matter.kind} of={nameIn(matter)} />
        </p>
      </div>
      <div className="need-side">
        {since && <When at={since} />}
        {matter.kind === 'target_paused' ? (
          <Change onClick={() => ask({ kind: 'resume', target: matter.target })}>{action}</Change>
        ) : (
          <a className="button" href={href}>
            {action}
          </a>
        )}
      </div>
    </li>
  );
}

export const Handled = ({ matters }: { matters: readonly Matter[] }): ReactNode => (
  <section className="handled">
    <h2>Looks after itself</h2>
    <ul>
      {matters.map((matter) => (
        <Line key={matterId(matter)} matter={matter} />
      ))}
    </ul>
  </section>
);

function Line({ matter }: { matter: Matter }): ReactNode {
  const { icon, subject, line, href } = matterWords(matter, useTimes());
  return (
    <li>
      <Icon name={icon} />
      <p>
        {subject && <a href={href}>{subject}</a>} {line}
      </p>
    </li>
  );
}
