/** 16-pixel SVG icons. An icon without adjacent text needs a `label` for screen readers. */
import type { ReactNode } from 'react';

const clockFace = (
  <>
    <circle cx="8" cy="8" r="5.7" />
    <path d="M8 4.8V8l2.2 1.6" />
  </>
);

const SHAPES = {
  home: <path d="M2 13.5h12M3.5 10.5v-3M8 10.5v-7M12.5 10.5v-5" />,
  jobs: <path d="M2.5 4h11M2.5 8h11M2.5 12h7" />,
  target: (
    <>
      <circle cx="8" cy="8" r="5.5" />
      <circle cx="8" cy="8" r="1.5" />
    </>
  ),
  late: clockFace,
  audit: (
    <>
      <circle cx="8" cy="5.4" r="2.6" />
      <path d="M2.8 13.6c.6-2.6 2.6-4 5.2-4s4.6 1.4 5.2 4" />
    </>
  ),
  find: (
    <>
      <circle cx="7" cy="7" r="4.5" />
      <path d="m10.4 10.4 3.3 3.3" />
    </>
  ),
  theme: (
    <>
      <circle cx="8" cy="8" r="5.5" />
      <path d="M8 2.5v11a5.5 5.5 0 0 0 0-11z" fill="currentColor" />
    </>
  ),
  dead: (
    <>
      <path d="M5.2 1.8h5.6l3.4 3.4v5.6l-3.4 3.4H5.2l-3.4-3.4V5.2z" />
      <path d="m5.8 5.8 4.4 4.4m0-4.4-4.4 4.4" />
    </>
  ),
  paused: (
    <>
      <circle cx="8" cy="8" r="6.2" />
      <path d="M6.3 5.6v4.8M9.7 5.6v4.8" />
    </>
  ),
  retry: <path d="M13 8a5 5 0 1 1-1.6-3.7M13 2v3h-3" />,
  pod: <path d="m8 1.8 5.4 3v6.4L8 14.2l-5.4-3V4.8zM2.6 4.8 8 7.9l5.4-3.1M8 7.9v6.3" />,
  limit: <path d="M2.2 11.5a6 6 0 1 1 11.6 0M8 10l2.6-3.6" />,
  behind: <path d="M13 3v10M9.5 8H3m3-3L3 8l3 3" />,
  success: <path d="m3 8.5 3.3 3.3L13 4.8" />,
  running: (
    <>
      <circle cx="8" cy="8" r="3.5" fill="currentColor" />
      <circle cx="8" cy="8" r="6.2" />
    </>
  ),
  slot: <rect x="2" y="4.5" width="12" height="7" rx="2" strokeDasharray="2.4 2.2" />,
  more: <path d="m6 3.5 4.5 4.5L6 12.5" />,
  close: <path d="m4 4 8 8m0-8-8 8" />,
} satisfies Record<string, ReactNode>;

export type IconName = keyof typeof SHAPES;

export function Icon({ name, label }: { name: IconName; label?: string }): ReactNode {
  const ariaProps = label ? ({ role: 'img', 'aria-label': label } as const) : ({ 'aria-hidden': true } as const);
  return (
    <svg className={`icon ${name}`} viewBox="0 0 16 16" {...ariaProps}>
      {SHAPES[name]}
    </svg>
  );
}
