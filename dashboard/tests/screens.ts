/** Each screen, with the data of `order-saga --traffic`. A test checks their texts, and a script takes their pictures. */
export const SCREENS: Record<string, string> = {
  overview: '#/overview',
  cluster: '#/cluster',
  sagas: '#/sagas',
  deliveries: '#/deliveries',
  history: '#/history',
  debugger: '#/debugger',
  performance: '#/performance',
  catalog: '#/catalog',
  designer: '#/designer',
};
