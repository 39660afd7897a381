import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nameOf } from './snippet';

test('the name of a test is an identifier without the key', () => {
  const at = new Date('2026-11-21T09:30:05Z');
  assert.equal(nameOf('order.place-basket', at), 'order_place_basket_20261121_093005');
  assert.equal(nameOf('customer/ann@example.com', at), 'customer_20261121_093005');
  assert.equal(nameOf('1st"', at), 'incident_1st_20261121_093005');
  assert.equal(nameOf('付款', at), 'incident_20261121_093005');
});
