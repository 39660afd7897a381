//! Nothing may write to a new shard before its import, and the import refuses a stream to which something has.

use super::*;

/// A line as an export writes it, with its stream.
fn exported_booking(account: u64) -> String {
    booking(account).replacen('{', &format!(r#"{{"stream":"account/{account}","#), 1)
}

/// The first of two shards. It has the accounts 0 to 99.
fn first_shard() -> Builder {
    with_portable_events(alone(&with_guests(placed(2)), 0))
}

async fn import_lines(node: &Node, name: &str, lines: &str) -> Result<u64, Fault> {
    Ok(node.import_events(name).read(lines.as_bytes()).await?.imported)
}

fn assert_foreign<T: std::fmt::Debug>(result: Result<T, Fault>, stream: &str) {
    let fault = result.expect_err("the stream has events from elsewhere");
    assert_eq!(fault.code(), FaultCode::PayloadMismatch);
    assert!(fault.message().contains(stream) && fault.message().contains(RECIPE), "{fault}");
}

#[test]
fn a_shard_refuses_an_export_for_a_stream_with_events_from_elsewhere() {
    run(1, async |host| {
        let node = start_on(first_shard(), &host).await;
        node.send(Book(4, 100)).await.expect("booked");

        let short = exported_booking(0) + &exported_booking(4);
        assert_foreign(import_lines(&node, "move", &short).await, "account/4");
        let long = exported_booking(0).repeat(1100) + &exported_booking(4);
        assert_foreign(node.import_events("move").check(long.as_bytes()).await, "account/4");
        assert_eq!(bookings(&node).await, [100]);

        // The same file under a second name.
        assert_eq!(import_lines(&node, "move", &exported_booking(0)).await, Ok(1));
        assert_foreign(import_lines(&node, "again", &exported_booking(0)).await, "account/0");
    });
}

#[test]
fn an_import_that_was_broken_off_goes_on_unless_a_client_has_written_in_between() {
    run(1, async |host| {
        let node = start_on(first_shard(), &host).await;
        let pair = exported_booking(0) + &exported_booking(4);
        let broken = pair.repeat(550) + "{";
        assert!(import_lines(&node, "move", &broken).await.is_err());

        let whole = pair.repeat(600);
        let mut import = node.import_events("move");
        assert_eq!(import.check(whole.as_bytes()).await, Ok(()));
        assert_eq!(import.read(whole.as_bytes()).await.expect("imported").imported, 100);

        assert_eq!(node.send(Book(4, 1)).await, Ok(601));
        assert_eq!(node.import_events("move").check(whole.as_bytes()).await, Ok(()));
        assert_eq!(import_lines(&node, "move", &whole).await, Ok(0));
        assert_foreign(import_lines(&node, "move", &(whole + &pair)).await, "account/4");
    });
}

#[test]
fn other_imports_still_append_to_streams_with_events() {
    run(1, async |host| {
        let cases = [
            (with_portable_events(without_shards()), exported_booking(0)),
            (with_portable_events(alone(&with_guests(hashed(1)), 0)), exported_booking(0)),
            (first_shard(), booking(0).repeat(1001) + &exported_booking(0)),
        ];
        for (builder, lines) in cases {
            let node = start_on(builder, &host).await;
            node.send(Book(0, 100)).await.expect("booked");
            assert_eq!(node.import_events("more").check(lines.as_bytes()).await, Ok(()));
            assert_eq!(import_lines(&node, "more", &lines).await, Ok(lines.lines().count() as u64));
        }
    });
}

#[test]
fn an_import_gives_no_unique_value_back_to_its_old_owner() {
    run(1, async |host| {
        let declared = |builder: Builder| builder.index(EMAILS).portable_events::<UniqueValue>();
        let old = start_on(declared(Catga::builder()), &host).await;
        old.append([EMAILS.claimed("ann@example.com", &1_u64)]).await.expect("claimed");
        let shards = hashed(4).index(EMAILS, Sharded::At("0"));
        let exported = Exported::by(old.export_for_shards(&shards)).await;

        let node = start_on(declared(alone(&shards, 0)), &host).await;
        node.append([EMAILS.claimed("ann@example.com", &2_u64)]).await.expect("claimed");
        assert_foreign(import_lines(&node, "move", &exported.shards[0]).await, "guest.email");
    });
}

/// Runs twice, since nodes read the variable only from their process.
#[test]
fn a_singleton_books_before_the_import_unless_the_jobs_are_held() {
    let is_held = std::env::var_os("CATGA_HOLD_JOBS").is_some();
    if !is_held {
        let mut test = std::process::Command::new(std::env::current_exe().expect("this program"));
        test.arg("a_singleton_books_before_the_import").env("CATGA_HOLD_JOBS", "true");
        assert!(test.status().expect("it runs").success());
    }
    run(1, async |host| {
        let shards = with_guests(placed(2)).singleton("feed", Sharded::PerShard);
        let builder =
            with_portable_events(alone(&shards, 0)).singleton("feed", |node, _lease| async move {
                node.send(Book(0, 1)).await.expect("booked");
                std::future::pending().await
            });
        let node = start_on(builder, &host).await;
        host.sleep(5 * MINUTE).await;

        let imported = import_lines(&node, "move", &exported_booking(0)).await;
        if is_held {
            assert_eq!(imported, Ok(1));
        } else {
            assert_foreign(imported, "account/0");
        }
        assert_eq!(bookings(&node).await, [1]);
    });
}
