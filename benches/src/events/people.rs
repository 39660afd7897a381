//! Encrypts the keys of many people with a new root key.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use catga::prelude::*;
use catga::{Personal, RootKeys};
use harness::{Figures, Goal, Options};

use super::{Results, for_each, fresh_dir, single_row};
use crate::journal::load::runtime;

const CASE: &str = "people/rotate";

const SUBJECT: &str = "catga";

const PEOPLE_PER_COMMAND: u64 = 10;

const SECONDS_PER_MILLION: f64 = 60.0;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "customer.import")]
struct Import {
    first: u64,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "customer.named", stream = Customer, key = customer)]
struct Named {
    customer: u64,
    name: Personal<String>,
}

struct Customer;

impl catga::Stream for Customer {
    const CATEGORY: &'static str = "customer";
}

struct Customers;

#[service]
impl Customers {
    async fn import(&self, cmd: Import, tx: &mut Tx) -> Answer<()> {
        for customer in cmd.first..cmd.first + PEOPLE_PER_COMMAND {
            let name = tx.person(&customer).await?.encrypt(&format!("Customer {customer}"))?;
            tx.append(Named { customer, name });
        }
        Ok(())
    }
}

async fn start(dir: &Path, root_keys: &str) -> Result<Node> {
    let builder = Catga::builder().personal_data(RootKeys::parse(root_keys)?);
    builder.service(|_| Customers).data_dir(dir).start().await.context("cannot start the node")
}

pub(super) fn measure(options: &Options) -> Result<Results> {
    if !options.wants_case(CASE, Some(1)) {
        return Ok(Results::default());
    }
    let people = options.pick(100_000, 1_000_000);
    let [old, new] = ["01", "02"].map(|byte| byte.repeat(32));
    let dir = fresh_dir()?;
    let seconds = runtime(2)?.block_on(async {
        let node = start(dir.path(), &old).await?;
        for_each(&node, 0..people / PEOPLE_PER_COMMAND, |node, number| async move {
            Ok(node.send(Import { first: number * PEOPLE_PER_COMMAND }).await?)
        })
        .await?;
        node.shutdown().await;
        let node = start(dir.path(), &format!("{new} {old}")).await?;
        let start = Instant::now();
        let rotated = node.rotate_person_keys().await?;
        let seconds = start.elapsed().as_secs_f64();
        node.shutdown().await;
        // The node has a key of its own, by which it checks the root keys.
        ensure!(rotated >= people, "{rotated} keys were encrypted anew instead of {people}");
        Ok(seconds)
    })?;
    let rate = people as f64 / seconds;
    let (events, ops_per_s, seconds) = (Some(people), Some(rate), Some(seconds));
    let figures = Figures { events, ops_per_s, seconds, ..Figures::default() };
    let goal = Goal::at_most(CASE, SUBJECT, "s for a million", 1e6 / rate, SECONDS_PER_MILLION);
    let (rows, goals) = (vec![single_row(CASE, SUBJECT, 1, figures)], vec![goal.clients(1)]);
    Ok(Results { rows, goals, notes: Vec::new() })
}
