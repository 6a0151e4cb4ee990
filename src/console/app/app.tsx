/** Root component: the header, the view for the current route, and the open dialog. */
import { Suspense, useDeferredValue, type ReactNode } from 'react';
import { useConnectionError, useSession } from './api/session.js';
import { ActiveDialog } from './dialogs/render_active_dialog.js';
import { Banner, Header } from './header.js';
import { ErrorBoundary } from './components/error_boundary.js';
import { Loading, EmptyState } from './components/basic_components.js';
import { ActionProgressBar } from './components/action_progress_bar.js';
import { VisibleRouteContext, useRouteTransition, useRequestedRoute } from './state/router.js';
import { Audit } from './views/audit.js';
import { Forbidden, SignIn } from './views/sign_in.js';
import { JobView } from './views/job_detail/job_detail_page.js';
import { Jobs } from './views/jobs/jobs_page.js';
import { Overview } from './views/overview/overview.js';
import { ScheduleView } from './views/schedules/schedule_detail_page.js';
import { Schedules } from './views/schedules/schedule_list_page.js';
import { TargetView } from './views/targets/target_detail_page.js';
import { Targets } from './views/targets/target_list_page.js';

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
        <EmptyState title="Page not found.">
          <a href="#/">Overview</a>
        </EmptyState>
      );
  }
}

export function App(): ReactNode {
  const session = useSession();
  const disconnected = useConnectionError() !== undefined;
  // Defer the session state, so that React does not show the Suspense fallback while the first view loads. React keeps
  // a fallback visible for at least 300 ms, even if the data arrives sooner.
  const state = useDeferredValue(session.state, 'unknown');
  const route = useRouteTransition();
  const leaving = useRequestedRoute() !== route;
  const viewsByState = {
    unknown: () => <Loading />,
    signed_in: () => viewOf(route.path),
    signed_out: () => <SignIn session={session} />,
    forbidden: () => <Forbidden session={session} />,
  };
  return (
    <div className={disconnected ? 'page lost' : 'page'}>
      <Header />
      <Banner />
      <main tabIndex={-1} className={leaving ? 'leaving' : undefined} aria-busy={leaving}>
        <VisibleRouteContext value={route}>
          <Suspense fallback={<Loading />}>
            <ErrorBoundary view={route}>{viewsByState[state]()}</ErrorBoundary>
          </Suspense>
        </VisibleRouteContext>
      </main>
      <ActionProgressBar />
      <ActiveDialog />
    </div>
  );
}
