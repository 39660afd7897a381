/** Each screen, with the data of `order-saga --traffic`. A test checks their texts, and a script takes their pictures. */
export const SCREENS: Record<string, string> = {
  overview: '#/overview',
  cluster: '#/cluster',
  sagas: '#/sagas',
  endedSagas: '#/sagas?state=ended',
  saga: '#/sagas/run?command=order.place&key=o-1014&principal=emeka%40example.com',
  parallelSaga: '#/sagas/run?command=order.place-basket&key=o-1002&principal=chen%40example.com',
  deliveries: '#/deliveries',
  history: '#/history',
  stream: '#/history?stream=order%2F1006',
  debugger: '#/debugger',
  performance: '#/performance',
  routeFailures: '#/performance?route=POST%20%2Forders',
  catalog: '#/catalog',
  designer: '#/designer',
  designedSaga: '#/designer?saga=order.place-on-account',
};
