//! The operator, who does what the manual says about each finding of a node's health, and nothing else. So work that
//! stops without a finding never completes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catga::admin::Pausable;
use catga::prelude::*;
use catga::status::{Finding, SagaState};

use super::coverage::Case;
use super::exports::letters;
use super::exports::reactions::{ANNOUNCE, COMPLAINTS};
use super::world::World;

/// Acts on the findings of `node`. A failed action is repeated at the next visit, since its finding stays.
pub(crate) async fn visit(node: Node, world: Arc<World>) {
    for finding in node.health().findings {
        if let Err(fault) = act(&node, &finding, &world).await {
            world.host.trace().note(format_args!("operator at {}: {fault}", finding.code));
        }
    }
}

async fn act(node: &Node, finding: &Finding, world: &World) -> Result<(), Fault> {
    let parameter = |name: &str| finding.parameters.get(name).map_or("", String::as_str);
    match finding.code {
        "dead-letters" if [ANNOUNCE, COMPLAINTS].contains(&parameter("subscriber")) => {
            letters::settle_events(node, world, parameter("subscriber")).await?
        }
        "sends-dead" => letters::settle_sends(node, world).await?,
        "dead-letters" => {
            world.count(Case::DeadLetter, retry(node, parameter("subscriber")).await?)
        }
        "table-dead-letters" => {
            world.has_retried_rows.store(true, Ordering::Relaxed);
            world.count(Case::TableLetter, retry(node, parameter("table")).await?);
        }
        "sagas-paused" | "sagas-stuck" => {
            let is_stuck = finding.code == "sagas-stuck";
            let state = if is_stuck { SagaState::Stuck } else { SagaState::Paused };
            for paused in node.sagas().list(Some(state), "", 100).await?.items {
                let owner = paused.principal.as_deref();
                let saga = node.sagas().get(&paused.command, &paused.key, owner);
                let reason = paused.reason.unwrap_or_default();
                // The only step that a release renames.
                if reason.contains("`quote`") && reason.contains("`price`") {
                    saga.accept().await?;
                    world.count(Case::PausedSaga, 1);
                } else if reason.contains("the process has ended during each") {
                    saga.retry().await?;
                }
            }
        }
        // A backup, or a request that was in doubt, has brought the pause back.
        "work-paused" => {
            let kind = Pausable::named(parameter("kind")).expect("the finding names a kind");
            world.paused.lock().insert(parameter("name").to_owned(), None);
            node.pauses().resume(kind, parameter("name")).await?;
        }
        "restored-jobs-held" => resume(node, world).await?,
        _ => {}
    }
    Ok(())
}

async fn resume(node: &Node, world: &World) -> Result<(), Fault> {
    world.holdings.note_resume();
    node.resume_restored().await
}

/// Retries the dead letters of a subscriber or a table, and returns their number.
async fn retry(node: &Node, name: &str) -> Result<usize, Fault> {
    let letters = node.letters().with_source(name).all().await?;
    for letter in letters.iter().filter(|letter| !letter.retrying) {
        node.letters().retry(&letter.id).await?;
    }
    Ok(letters.len())
}
