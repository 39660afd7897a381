//! Keeps the orders of each customer in SQLite, and reads pages of them.
//!
//! The orders of a customer form a *chain*: each row of `orders` points to the previous order of the same customer. A
//! row has a *line*, which is its key in the table, and a *number*, which counts the orders of its customer from 1. A
//! page is read by following the chain backwards. `book.sql` says why this is faster to write than an index.

use std::cmp::Reverse;
use std::ops::Range;

use catga::prelude::*;

#[doc(hidden)]
pub use crate::in_memory::OrderBook;
use crate::messages::{CustomerOrders, GetOrderPage, OrderError, OrderId};
use crate::order::{Order, OrderCancelled, OrderCreated, Status};

/// The maximum number of orders in one answer.
pub const ORDERS_MAX: usize = 100_000;

/// Selects where to begin reading a page of customer `$1` that ends with the order number `$2`. The columns are:
///
/// 1. How many orders the customer has.
/// 2. The line at which to enter the chain: that of the first order from number `$2` on that is in the index
///    `shortcuts`, or else that of the newest order.
/// 3. The sequence number of the latest cancellation, for [`CHAIN`].
const START: &str = "
    select placed,
        coalesce((select line from orders where customer = $1 and number >= $2 and number % 256 = 0
                  order by number limit 1), newest),
        (select coalesce(max(sequence), 0) from cancellations)
    from customers where customer = $1";

/// Follows a chain from line `$1` back to the order number `$2`, or as far as fits into one result.
///
/// A large page needs this query several times. It ignores the cancellations after the sequence number `$3`, so that
/// all parts of the page show the same moment.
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

/// The table of all orders. Each node fills its own copy from the events.
#[derive(Debug)]
pub struct OrderTable;

#[table(name = "orders", version = 1, schema = "book.sql")]
impl OrderTable {
    /// Appends the order to the chain of its customer, and makes it the customer's newest order.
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
struct OrderRow {
    /// Counts the orders of the customer, from 1.
    number: usize,
    /// The line of the customer's previous order. The first order has none.
    previous: Option<i64>,
    id: OrderId,
    product: String,
    quantity: u32,
    created_ms: u64,
    is_cancelled: bool,
}

impl OrderRow {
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

/// Returns a page of a customer's orders, the newest last. It has at most `query.limit` orders, and at most
/// [`ORDERS_MAX`]. With `query.before`, it ends before the order with that index.
pub(crate) async fn of_customer(
    table: &Table<OrderTable>,
    query: GetOrderPage,
) -> Answer<CustomerOrders, OrderError> {
    let GetOrderPage { customer_id, limit, before } = query;

    // Indexes count from 0 and numbers from 1, so the order before the index `before` has the number `before`.
    let last_number = before.and_then(|before| i64::try_from(before).ok()).unwrap_or(i64::MAX);
    let start: Option<(usize, i64, i64)> = table.row(START, (&customer_id, last_number)).await?;
    let Some((count, start_line, last_cancellation)) = start else {
        return Err(OrderError::NoCustomer(customer_id).into());
    };
    let page = page(count, limit, before);
    let first_number = page.start + 1;

    // Follow the chain from newer to older orders, until it has reached the first order of the page.
    let mut orders = Vec::with_capacity(page.len());
    let mut next_line = if page.is_empty() { None } else { Some(start_line) };
    while let Some(line) = next_line {
        let mut rows: Vec<OrderRow> =
            table.rows(CHAIN, (line, first_number.cast_signed(), last_cancellation)).await?;
        // The rows are sorted here, since SQLite may need a temporary file for sorting.
        rows.sort_unstable_by_key(|row| Reverse(row.number));
        next_line = match rows.last() {
            Some(oldest) if oldest.number > first_number => oldest.previous,
            _ => None,
        };

        // The chain may have been entered at an order that is newer than the page.
        let rows_of_page = rows.into_iter().filter(|row| row.number <= page.end);
        orders.extend(rows_of_page.map(|row| row.into_order(&customer_id)));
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
    let to_usize = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    let end = before.map_or(count, |before| to_usize(before).min(count));
    let limit = limit.map_or(ORDERS_MAX, |limit| to_usize(limit.into()).min(ORDERS_MAX));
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
