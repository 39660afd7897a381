//! A team rehearses a restore with the variables of production, and runs `backup` on the copy. Production's schedule
//! goes on. When production is then lost, `restore` lets the operator choose, and no order of the copy comes back.

use std::path::Path;

use anyhow::Result;
use catga_cli::client::Client;
use catga_crash_test::harness::{Order, violation};
use catga_fleet::{Server, ServerOptions};

use super::production::{BACKUPS, ORDERS, Production, RESTORE};
use super::{DATA, DrillReport, PATIENCE, audit};

pub(super) async fn run(program: &Path, dir: &Path) -> Result<DrillReport> {
    let mut production = Production::start(program, dir, "1s").await?;
    let clients = production.start_clients();
    let before = clients.wait_for(ORDERS).await?;
    production.wait_until_backed_up(&before).await?;

    let trial = format!("{DATA}/trial");
    production.operator.run(&["restore", BACKUPS, "--into", &trial, "--name", "node1"]).await?;
    let mut options = ServerOptions::new(program, dir.join(trial)).log(dir.join("trial.log"));
    options.variables.clone_from(&production.variables);
    let mut copy = Server::start(options.variable("CATGA_HOLD_JOBS", "true")).await?;
    order_and_back_up(&production, &copy, "trial-1").await?;

    let after = clients.wait_for(ORDERS).await?;
    production.wait_until_backed_up(&after).await?;
    clients.wait_for(ORDERS).await?;
    production.lose(&[0, 1, 2])?;
    let requests = clients.finish().await?;
    // The copy outlives production, so the newest backup is the wrong one.
    order_and_back_up(&production, &copy, "trial-2").await?;
    copy.stop().await?;

    let last = production.newest_backup_with(&after).await?;
    let last = last.ok_or_else(|| violation("the copy has removed backups of production"))?;
    let Err(refusal) = production.operator.attempt(&RESTORE).await? else {
        return Err(violation("`restore` has chosen between production and its copy"));
    };
    if !refusal.contains(&format!("--which {}:", last.number)) {
        let what = format!("`restore` does not offer backup {}: {refusal}", last.number);
        return Err(violation(what));
    }
    production.restore(&["--which", &last.number.to_string()], last).await?;
    audit::run(&production.nodes.addresses(), &requests, Some(last)).await
}

async fn order_and_back_up(production: &Production, copy: &Server, key: &str) -> Result<()> {
    let mut client = Client::new(vec![copy.address()]);
    PATIENCE.read::<Order>(&mut client, &audit::order_with_key(key)).await?;
    production.back_up(copy).await
}
