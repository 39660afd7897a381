//! Repeats one operation, so that `cargo xtask budget` can count what it costs: `catga-budget CASE REPETITIONS`.
//!
//! The nodes run on one thread, on simulated machines, so two runs execute the same instructions. The counts thus
//! include a simulated disk, and no system calls.

mod client;
mod cluster;
mod shop;

use std::error::Error;
use std::hint::black_box;

use catga::prelude::*;
use stats_alloc::{INSTRUMENTED_SYSTEM, Stats};

use self::shop::{Add, Fulfil, PlaceOrder, STEPS, Shop, Sum};

/// Not in the optimized build, whose instructions are counted.
#[cfg(debug_assertions)]
#[global_allocator]
static ALLOCATOR: &stats_alloc::StatsAlloc<std::alloc::System> = &INSTRUMENTED_SYSTEM;

#[allow(clippy::print_stderr, reason = "`cargo xtask budget` reads the line")]
fn main() -> Result<(), Box<dyn Error>> {
    run()?;
    if cfg!(debug_assertions) {
        let Stats { allocations, reallocations, bytes_allocated, .. } = INSTRUMENTED_SYSTEM.stats();
        eprintln!("allocations and bytes: {} {bytes_allocated}", allocations + reallocations);
    }
    Ok(())
}

fn run() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [case, repetitions] = arguments.as_slice() else {
        return Err("usage: catga-budget CASE REPETITIONS".into());
    };
    let repetitions: u32 = repetitions.parse()?;
    catga_testkit::run(1, async |host| {
        if case == "order-on-three-nodes" {
            return cluster::place_orders(&host, repetitions).await;
        }
        let builder = Catga::builder().host(host).service(|wiring| Shop::new(wiring.projection()));
        let node = match case.as_str() {
            "order-on-disk" => builder.data_dir("/data").start().await?,
            _ => builder.start().await?,
        };
        repeat(&node, case, repetitions).await
    })
}

async fn repeat(node: &Node, case: &str, repetitions: u32) -> Result<(), Box<dyn Error>> {
    match case {
        "local-query" => {
            for number in 0..repetitions {
                black_box(node.ask(black_box(Sum(number))).await?);
            }
        }
        "local-command" => {
            for number in 0..repetitions {
                black_box(node.send(black_box(Add(number))).await?);
            }
        }
        "order-in-memory" | "order-on-disk" => {
            for number in 0..repetitions {
                node.send(PlaceOrder::sample(number)).await?;
            }
        }
        "saga-step" => {
            for number in 0..repetitions / STEPS.len() as u32 {
                node.send(Fulfil(number)).await?;
            }
        }
        other => return Err(format!("there is no case `{other}`").into()),
    }
    Ok(())
}
