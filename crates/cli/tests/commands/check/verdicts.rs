//! The verdict of a check is that of the start.

use std::error::Error;
use std::fs;
use std::path::Path;

use catga::Builder;
use catga::admin::Pausable;
use catga::applications::{Export, Import, MemoryCalls, Shards};
use catga::prelude::*;
use catga::tools::{ReleaseCheck, check_release};

use super::tickets::first::{Printer, RenamedPrinter, Sell};
use super::tickets::with_vouchers::{Given, Mails};
use super::tickets::{first, moved, second_version, with_vouchers};
use crate::WAIT;
use crate::saga_commands::contents;
use crate::visits::{CountVisit, Counted, Counter, Visits};

type Tested = Result<(), Box<dyn Error>>;

contract! { VisitsApi: CountVisit }

async fn check(builder: Builder, data: &Path) -> ReleaseCheck {
    let scratch = tempfile::tempdir().expect("a directory");
    check_release(builder, data, None, scratch.path().join("copy")).await.expect("it is checked")
}

/// Asserts that the check passes without a word, and that the node starts.
async fn assert_passes(builder: impl Fn() -> Builder, data: &Path) -> ReleaseCheck {
    let check = check(builder(), data).await;
    assert!(check.passes() && check.warnings.is_empty(), "{check:#?}");
    builder().data_dir(data).start().await.expect("it starts").shutdown().await;
    check
}

/// Asserts that the check and the start are refused for the same reasons, of which one has `remedy`.
async fn assert_refused(builder: impl Fn() -> Builder, data: &Path, remedy: &str) {
    let check = check(builder(), data).await;
    let error = builder().data_dir(data).start().await.expect_err("it is refused");
    assert_eq!(check.refusals, Vec::from_iter(error.faults().iter().map(ToString::to_string)));
    assert!(error.to_string().contains(remedy), "{error}");
}

async fn sell(builder: Builder, data: &Path) -> Tested {
    let node = builder.data_dir(data).start().await?;
    node.send(Sell(1)).key("1").await?;
    node.shutdown().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_aggregate_and_that_of_a_later_release_pass() -> Tested {
    let dir = tempfile::tempdir()?;
    let data = dir.path();
    let node = with_vouchers::builder().data_dir(data).start().await?;
    node.publish(Given { voucher: 1 }).await?;
    node.shutdown().await;
    assert_eq!(assert_passes(first::builder, data).await.events, 1);

    let node = with_vouchers::builder().data_dir(data).start().await?;
    node.publish(Given { voucher: 2 }).await?;
    node.shutdown().await;
    assert_eq!(assert_passes(first::builder, data).await.events, 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_whose_subscriber_would_pause_is_stuck() -> Tested {
    let dir = tempfile::tempdir()?;
    let data = dir.path();
    sell(first::builder(), data).await?;
    let later = || with_vouchers::builder().service(|_| Mails).data_dir(data);
    later().start().await?.shutdown().await;
    assert_passes(first::builder, data).await;

    let node = later().start().await?;
    node.pauses().pause(Pausable::Subscriber, "mails", "ann", "").await?;
    node.publish(Given { voucher: 1 }).await?;
    node.shutdown().await;
    let check = check(first::builder(), data).await;
    assert_eq!((check.stuck, check.refusals.len(), check.unreadable.len()), (1, 0, 0));
    assert!(check.stuck_reasons[0].contains("takes `voucher.given` only in another"), "{check:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_to_an_outdated_release_is_refused_and_later_replies_are_named() -> Tested {
    let dir = tempfile::tempdir()?;
    let data = dir.path();
    sell(first::builder(), data).await?;
    let node = second_version::builder().data_dir(data).start().await?;
    node.send(second_version::Sell(2)).key("2").await?;
    node.shutdown().await;

    let check = check(first::builder(), data).await;
    assert!(check.refusals.concat().contains("start the newer release"), "{check:?}");
    assert!(check.warnings.concat().contains("a retry of a `ticket.sell`"), "{check:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renamed_subscriber_of_each_node_is_refused_until_that_is_declared() -> Tested {
    let dir = tempfile::tempdir()?;
    let data = dir.path();
    sell(first::builder().service(|_| Printer), data).await?;
    assert_passes(|| first::builder().service(|_| Printer), data).await;

    let renamed = || first::builder().service(|_| RenamedPrinter);
    assert_refused(renamed, data, r#".renamed_subscriber("prints", "labels")"#).await;
    assert_passes(|| renamed().renamed_subscriber("prints", "labels"), data).await;
    assert_passes(|| first::builder().service(|_| Printer), data).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_linked_type_that_would_skip_its_former_events_is_refused() -> Tested {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/aggregate-indexes");
    let dir = tempfile::tempdir()?;
    for (path, bytes) in contents(&golden) {
        let copy = dir.path().join(path.strip_prefix(&golden)?);
        fs::create_dir_all(copy.parent().ok_or("no parent")?)?;
        fs::write(copy, bytes)?;
    }
    let data = dir.path().join("data");
    let refusals = check(moved::builder(), &data).await.refusals;
    assert!(refusals.concat().contains(r#"`past_stream = "order"`"#), "{refusals:?}");

    // Without a catalog, a renamed aggregate looks like a removed one.
    let check = check(first::builder(), &data).await;
    assert!(check.passes(), "{check:?}");
    assert!(check.warnings.concat().contains("some events of `order`"), "{check:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_events_of_all_tenants_are_read() -> Tested {
    let dir = tempfile::tempdir()?;
    let release = || first::builder().separate_tenants();
    let node = release().data_dir(dir.path()).start().await?;
    node.send(Sell(1)).tenant("acme").await?;
    node.send(Sell(2)).tenant("globex").await?;
    node.shutdown().await;

    let check = assert_passes(release, dir.path()).await;
    assert_eq!(check.events, 2);
    assert!(check.tenants.is_some_and(|survey| survey.unowned_streams.is_empty()));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_passes_only_in_its_own_list_of_shards() -> Tested {
    let dir = tempfile::tempdir()?;
    let shard = |count| {
        let calls = MemoryCalls::new();
        let shards = Shards::hashed("visits", count).key(|visit: &CountVisit| visit.page.clone());
        let shards = shards.streams::<Visits>();
        let import = Import::sharded(shards.clone(), |_| calls.of("visits-0"));
        let export = Export::new().contract::<VisitsApi>().trusted_shards(&shards);
        let builder = Catga::builder().service(|_| Counter);
        let builder = builder.shard(0, import.contract::<VisitsApi>());
        builder.export(export.over(calls.of("visits-0")))
    };
    shard(2).data_dir(dir.path()).start().await?.shutdown().await;

    assert_passes(|| shard(2), dir.path()).await;
    assert_refused(|| shard(3), dir.path(), "no data moves").await;
    assert_refused(Catga::builder, dir.path(), "start it as that shard").await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_of_an_import_pass_also_once_the_import_is_removed() -> Tested {
    let dir = tempfile::tempdir()?;
    let calls = MemoryCalls::new();
    let export = Export::new().contract::<VisitsApi>().events::<(Counted,)>();
    let export = export.trusted_caller("office").over(calls.of("visits"));
    let visits = Catga::builder().service(|_| Counter).export(export).start().await?;
    visits.send(CountVisit { page: "home".into() }).await?;

    let importer = || {
        let import = Import::new("visits", calls.of("office")).events::<(Counted,)>();
        first::builder().import(import)
    };
    let node = importer().data_dir(dir.path()).start().await?;
    let is_copied = async || {
        let page = node.events().of::<Counted>().page(1).await;
        page.is_ok_and(|page| !page.events.is_empty())
    };
    WAIT.until_async("it is copied", is_copied).await;
    node.shutdown().await;

    assert!(assert_passes(importer, dir.path()).await.events > 0);
    assert_passes(first::builder, dir.path()).await;
    Ok(())
}
