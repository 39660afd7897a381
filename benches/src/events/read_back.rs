//! What it costs to decode and compare the event and the answer of an order before they are recorded.

use std::hint::black_box;
use std::time::Duration;

use anyhow::{Context, Result};
use catga::MessagePack;
use catga_core::{ReadBackError, read_back, read_back_encoded};
use harness::{Figures, Goal, Options, SharedLatency, cpu_time};

use super::{Results, fresh_dir, single_row};
use crate::journal::load::{Load, runtime};
use crate::orders::{self, CreateOrder, Order, OrderCreated};

const CASE: &str = "read-back";

const CLIENTS: usize = 64;

const SUBJECT: &str = "event and answer";

/// The orders, with the share of their processor time that the read-back may take.
const ORDERS: [(&str, f64); 2] = [("order in memory", 0.1), ("order on disk", 0.03)];

pub(super) fn measure(options: &Options) -> Result<Results> {
    let mut results = Results::default();
    if !options.wants_case(CASE, Some(CLIENTS)) {
        return Ok(results);
    }
    let count = options.pick(50_000, 300_000);
    let (runtime, dir) = (runtime(2)?, fresh_dir()?);
    let row = |subject, ns| {
        single_row(CASE, subject, CLIENTS, Figures { ns_per_op: Some(ns), ..Figures::default() })
    };
    let mut check_ns = None;
    let nodes = [runtime.block_on(orders::start()), runtime.block_on(orders::start_on(dir.path()))];
    for ((subject, share), node) in ORDERS.into_iter().zip(nodes) {
        let node = node.context("cannot start the node")?;
        let order = runtime.block_on(async { node.send(CreateOrder::sample(1)).await })?;
        let check_ns = match check_ns {
            Some(ns) => ns,
            None => *check_ns.insert(check(&order, count)?),
        };
        let load = Load {
            runtime: &runtime,
            node: &node,
            clients: CLIENTS,
            latency: SharedLatency::new(),
        };
        let before = cpu_time()?;
        load.run(Duration::from_secs(60), count.into())?;
        let used = cpu_time()?.saturating_sub(before);
        let order_ns = used.as_secs_f64() * 1e9 / load.latency.take().len() as f64;
        runtime.block_on(node.shutdown());
        results.rows.push(row(subject, order_ns));
        let goal = Goal::at_most(CASE, subject, "read-back", check_ns / order_ns, share);
        results.goals.push(goal.clients(CLIENTS));
    }
    results.rows.extend(check_ns.map(|ns| row(SUBJECT, ns)));
    results.notes.push("read-back: ns/op is processor time, of all threads.".to_owned());
    Ok(results)
}

/// Returns the nanoseconds for the event and the answer of `order`, without their encoding.
fn check(order: &Order, count: u32) -> Result<f64> {
    let CreateOrder { product_id, quantity, customer_id, note } = CreateOrder::sample(1);
    let event = OrderCreated { order_id: order.order_id, product_id, quantity, customer_id, note };
    let unreadable = |error: ReadBackError| anyhow::anyhow!("{error}");
    let event_bytes = read_back::<MessagePack, _>(&event).map_err(unreadable)?.bytes;
    let order_bytes = read_back::<MessagePack, _>(order).map_err(unreadable)?.bytes;
    let start = std::time::Instant::now();
    for _ in 0..count {
        black_box(read_back_encoded::<MessagePack, _>(black_box(&event), &event_bytes))
            .map_err(unreadable)?;
        black_box(read_back_encoded::<MessagePack, _>(black_box(order), &order_bytes))
            .map_err(unreadable)?;
    }
    Ok(start.elapsed().as_secs_f64() * 1e9 / f64::from(count))
}
