/** The statuses of a delivery order and the allowed transitions between them. */

export const Channel = { retail: 'retail', wholesale: 'wholesale' } as const;
export type Channel = (typeof Channel)[keyof typeof Channel];

export const DeliveryStatus = {
  created: 'created',
  picked: 'picked',
  shipped: 'shipped',
  delivered: 'delivered',
  cancelled: 'cancelled',
} as const;
export type DeliveryStatus = (typeof DeliveryStatus)[keyof typeof DeliveryStatus];

const TRANSITIONS: Readonly<Record<DeliveryStatus, readonly DeliveryStatus[]>> = {
  created: ['picked'],
  picked: ['shipped'],
  shipped: ['delivered', 'cancelled'],
  delivered: [],
  cancelled: [],
};

export const canTransition = (from: DeliveryStatus, to: DeliveryStatus): boolean => TRANSITIONS[from].includes(to);
