//! The read model: the orders of each customer, in SQLite. `book.sql` explains the schema.

use std::cmp::Reverse;
use std::ops::Range;

use catga::prelude::*;

#[doc(hidden)]
pub use crate::in_memory::OrderBook;
use crate::messages::{CustomerOrders, GetOrderPage, OrderError, OrderId};
use crate::order::{Order, OrderCancelled, OrderCreated, Status};

/// The maximum number of orders in one answer.
pub const ORDERS_MAX: usize = 100_000;

/// Selects how many orders customer `$1` has, a line from which their chain leads to number `$2`, and the last
/// cancellation.
const START: &str = "
    select placed,
        coalesce((select line from orders where customer = $1 and number >= $2 and number % 256 = 0
                  order by number limit 1), newest),
        (select coalesce(max(sequence), 0) from cancellations)
    from customers where customer = $1";

/// Follows a chain from line `$1` back to number `$2`, or as far as fits into one result. It ignores the cancellations
/// after `$3`, so that all parts of a page show the same moment.
const CHAIN: &str = "
    with recursive chain (line, bytes) as (
        values ($1, 0)
        union all
        select previous, bytes + length(cast(product as blob)) from chain join orders using (line)
        where number > $2 and bytes < 4000000 limit 5000
    )
    select number, previous, id, product, quantity, created_ms,
        exists (select 1 from cancellations where id = orders.id and sequence <= $3) as is_cancelled
    from chain cross join orders using (line)";

/// A table of all orders, which every node folds from the events.
#[derive(Debug)]
pub struct OrderTable;

#[table(name = "orders", version = 1, schema = "book.sql")]
impl OrderTable {
    fn created(event: &OrderCreated, meta: &EventMeta) -> Rows {
        let OrderCreated { order_id, product_id, quantity, customer_id } = event;
        let created_ms = meta.at.as_millis().cast_signed();
        rows!(
            "insert into orders values (null, $1,
                coalesce((select placed from customers where customer = $1), 0) + 1,
                (select newest from customers where customer = $1), $2, $3, $4, $5)",
            customer_id, order_id.as_bytes(), product_id, quantity, created_ms;
            "insert into customers values ($1, 1, (select max(line) from orders))
             on conflict (customer) do update set placed = placed + 1, newest = excluded.newest",
            customer_id
        )
    }

    fn cancelled(event: &OrderCancelled) -> Rows {
        rows!("insert or ignore into cancellations (id) values ($1)", event.order_id.as_bytes())
    }
}

/// A row of [`CHAIN`].
#[derive(Deserialize)]
struct Line {
    number: usize,
    previous: Option<i64>,
    id: OrderId,
    product: String,
    quantity: u32,
    created_ms: u64,
    is_cancelled: bool,
}

impl Line {
    fn into_order(self, customer: &str) -> Order {
        Order {
            order_id: self.id,
            status: if self.is_cancelled { Status::Cancelled } else { Status::Created },
            product_id: self.product,
            quantity: self.quantity,
            customer_id: customer.to_owned(),
            created_at: Timestamp::from_millis(self.created_ms),
        }
    }
}

/// Returns a page of a customer's orders, the newest last: at most `limit` and at most [`ORDERS_MAX`]. With `before`,
/// it ends before the order of that index.
pub(crate) async fn of_customer(
    table: &Table<OrderTable>,
    GetOrderPage { customer_id, limit, before }: GetOrderPage,
) -> Answer<CustomerOrders, OrderError> {
    let last = before.and_then(|before| i64::try_from(before).ok()).unwrap_or(i64::MAX);
    let start: Option<(usize, i64, i64)> = table.row(START, (&customer_id, last)).await?;
    let Some((count, line, cancellation)) = start else {
        return Err(OrderError::NoCustomer(customer_id).into());
    };
    let page = page(count, limit, before);
    let first = page.start + 1;
    let mut orders = Vec::with_capacity(page.len());
    let mut unread = (!page.is_empty()).then_some(line);
    while let Some(line) = unread {
        let mut lines: Vec<Line> =
            table.rows(CHAIN, (line, first.cast_signed(), cancellation)).await?;
        // Sorted here, since SQLite may need a temporary file for it.
        lines.sort_unstable_by_key(|line| Reverse(line.number));
        unread = lines.last().filter(|line| line.number > first).and_then(|line| line.previous);
        let wanted = lines.into_iter().filter(|line| line.number <= page.end);
        orders.extend(wanted.map(|line| line.into_order(&customer_id)));
    }
    orders.reverse();
    let next = (page.start > 0).then_some(page.start as u64);
    Ok(CustomerOrders { customer_id, orders, next })
}

/// Returns the indexes of the page that ends before the order `before`, out of `count` orders.
///
/// Orders are never removed, and all nodes have them in the order of the journal, so an index identifies the same page
/// on every node at any time.
pub(crate) fn page(count: usize, limit: Option<u32>, before: Option<u64>) -> Range<usize> {
    let size = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    let end = before.map_or(count, |before| size(before).min(count));
    let limit = limit.map_or(ORDERS_MAX, |limit| size(limit.into()).min(ORDERS_MAX));
    end.saturating_sub(limit)..end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_cover_all_orders_from_the_newest_to_the_oldest() {
        assert_eq!(page(5, None, None), 0..5);
        assert_eq!(page(5, Some(2), None), 3..5);
        // One more order was placed since the last page.
        assert_eq!(page(6, Some(2), Some(3)), 1..3);
        assert_eq!(page(6, Some(2), Some(1)), 0..1);
        assert_eq!(page(6, None, Some(0)), 0..0);
        // The node lags behind the node that returned the last page.
        assert_eq!(page(5, Some(2), Some(7)), 3..5);
    }

    #[test]
    fn a_page_has_at_most_the_maximum_of_orders() {
        for limit in [None, Some(u32::MAX)] {
            assert_eq!(page(ORDERS_MAX + 1, limit, None), 1..ORDERS_MAX + 1);
        }
    }
}
