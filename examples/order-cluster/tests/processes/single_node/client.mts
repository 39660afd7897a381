import createClient from 'openapi-fetch';
import { baseUrl, type paths } from './api.mjs';

function expect<T>(found: T, expected: NoInfer<T>) {
  if (found !== expected) throw new Error(`expected ${expected}, found ${found}`);
}

const shop = createClient<paths>({ baseUrl });
const body = { productId: 'tea', quantity: 2, customerId: 'ann & bob' };
const place = () => shop.POST('/orders', { body, params: { header: { 'Idempotency-Key': 'first' } } });

const placed = await place();
if (!placed.data) throw new Error(JSON.stringify(placed.error));
const { orderId } = placed.data;
expect((await place()).data?.orderId, orderId);

const params = { path: { orderId } };
expect((await shop.GET('/orders/{orderId}', { params })).data?.quantity, 2);

await shop.POST('/orders', { body });
const page = await shop.GET('/orders/customer/{customerId}', {
  params: { path: { customerId: body.customerId }, query: { limit: 1 } },
});
expect(page.data?.orders.length, 1);

const cancel = () => shop.POST('/orders/{orderId}/cancel', { params, body: { reason: 'too late' } });
expect((await cancel()).data?.status, 'cancelled');
expect((await cancel()).error?.code, 'order.cancelled');

// @ts-expect-error The types refuse what the server refuses.
const refused = await shop.POST('/orders', { body: { ...body, quantity: 'two' } });
expect(refused.response.status, 400);
