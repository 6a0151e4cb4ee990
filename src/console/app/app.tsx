/** The page: its frame, the view that the address names, and what is being asked. */
import { Suspense, useDeferredValue, type ReactNode } from 'react';
import { useLost, useSession } from './api/session.js';
import { Questions } from './dialogs/questions.js';
import { Banner, Header } from './frame.js';
import { Guarded } from './components/guarded.js';
import { Loading, Nothing } from './components/small.js';
import { WatchBar } from './components/watch_bar.js';
import { Shown, useArrival, useGoal } from './state/address.js';
import { Audit } from './views/audit.js';
import { Forbidden, SignIn } from './views/gate.js';
import { JobView } from './views/job/job.js';
import { Jobs } from './views/jobs/jobs.js';
import { Overview } from './views/overview/overview.js';
import { ScheduleView } from './views/schedules/schedule.js';
import { Schedules } from './views/schedules/schedules.js';
import { TargetView } from './views/targets/target.js';
import { Targets } from './views/targets/targets.js';

function viewOf([name, id]: readonly string[]): ReactNode {
  switch (name) {
    case undefined:
      return <Overview />;
    case 'jobs':
      return id === undefined ? <Jobs /> : <JobView key={id} id={id} />;
    case 'targets':
      return id === undefined ? <Targets /> : <TargetView key={id} name={id} />;
    case 'schedules':
      return id === undefined ? <Schedules /> : <ScheduleView key={id} code={id} />;
    case 'audit':
      return <Audit />;
    default:
      return (
        <Nothing title="This page does not exist.">
          <a href="#/">Overview</a>
        </Nothing>
      );
  }
}

export function App(): ReactNode {
  const session = useSession();
  const lost = useLost() !== undefined;
  // Deferred, for what React shows while a view waits for its first answer would stand for 300 ms at least.
  const state = useDeferredValue(session.state, 'unknown');
  const shown = useArrival();
  const leaving = useGoal() !== shown;
  const gates = {
    unknown: () => <Loading />,
    known: () => viewOf(shown.path),
    asked: () => <SignIn session={session} />,
    forbidden: () => <Forbidden session={session} />,
  };
  return (
    <div className={lost ? 'page lost' : 'page'}>
      <Header />
      <Banner />
      <main tabIndex={-1} className={leaving ? 'leaving' : undefined} aria-busy={leaving}>
        <Shown value={shown}>
          <Suspense fallback={<Loading />}>
            <Guarded view={shown}>{gates[state]()}</Guarded>
          </Suspense>
        </Shown>
      </main>
      <WatchBar />
      <Questions />
    </div>
  );
}
