/** A view that breaks must not take the page with it. */
import { Component, type ReactNode } from 'react';
import { Nothing } from './small.js';

interface Broken {
  error?: Error;
}

interface GuardedProps {
  /** The next one may be whole. */
  view: unknown;
  children: ReactNode;
}

export class Guarded extends Component<GuardedProps, Broken> {
  override state: Broken = {};

  static getDerivedStateFromError(error: Error): Broken {
    return { error };
  }

  override componentDidUpdate({ view }: GuardedProps): void {
    if (view !== this.props.view && this.state.error) this.setState({ error: undefined });
  }

  override render(): ReactNode {
    const { error } = this.state;
    if (!error) return this.props.children;
    return (
      <Nothing title="This view broke.">
        <p>
          That is a fault of the console, not of your jobs: <span className="error">{error.message}</span>.{' '}
          <a href="#/">Overview</a>
        </p>
      </Nothing>
    );
  }
}
