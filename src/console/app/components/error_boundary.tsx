/** Error boundary: if a view throws while rendering, the rest of the page keeps working. */
import { Component, type ReactNode } from 'react';
import { EmptyState } from './basic_components.js';

interface ErrorBoundaryState {
  error?: Error;
}

interface ErrorBoundaryProps {
  /**
   * Identifies the current view. When this value changes, the boundary clears its error and renders its children again.
   */
  view: unknown;
  children: ReactNode;
}

export class ErrorBoundary extends Component<ErrorBoundaryProps, ErrorBoundaryState> {
  override state: ErrorBoundaryState = {};

  static getDerivedStateFromError(error: Error): ErrorBoundaryState {
    return { error };
  }

  override componentDidUpdate({ view }: ErrorBoundaryProps): void {
    if (view !== this.props.view && this.state.error) this.setState({ error: undefined });
  }

  override render(): ReactNode {
    const { error } = this.state;
    if (!error) return this.props.children;
    return (
      <EmptyState title="This view failed to render.">
        <p>
          This is a console error and does not affect your jobs: <span className="error">{error.message}</span>.{' '}
          <a href="#/">Overview</a>
        </p>
      </EmptyState>
    );
  }
}
