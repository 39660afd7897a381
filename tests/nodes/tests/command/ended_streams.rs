use catga_testkit::given;
use catga_tests::office::*;
use catga_tests::purses::Op::*;
use catga_tests::purses::*;

const ENDED: Result<(u64, u64), FaultCode> = Err(FaultCode::StreamEnded);

#[test]
fn an_ended_stream_takes_no_event_in_any_way_before_and_after_it_is_forgotten() {
    run(1, async |host| {
        let mut app = app(&host).await;
        assert_eq!(change(app.node(), 1, &[Create, Fill(20), EndAndFill]).await, ENDED);
        assert_eq!(change(app.node(), 1, &[End]).await, Ok((20, 22)));
        for left in [22, 1] {
            for op in [Load, Fill(1), Create, Append(1), End, BeginAgain] {
                assert_eq!(change(app.node(), 1, &[op]).await, ENDED, "{op:?}");
            }
            let published = app.node().publish(Filled { purse: 1 }).await;
            assert_eq!(published.map_err(|fault| fault.code()), Err(FaultCode::StreamEnded));
            assert_eq!(versions(app.node(), 1).await.len(), left);
            app.pass(MINUTE).await;
            app.restart().await;
        }
        assert_eq!(versions(app.node(), 1).await, [22]);
    });
}

#[test]
fn no_command_that_races_with_the_end_follows_it() {
    run(1, async |host| {
        let app = app_on_disk(&host).await;
        change(app.node(), 1, &[Create]).await.expect("created");
        let ops = [Fill(1), Fill(1), End, Fill(1), Append(1), Load];
        let answers = join_all(ops.map(async |op| change(app.node(), 1, &[op]).await)).await;
        assert_eq!(answers, [Ok((1, 2)), Ok((2, 3)), Ok((2, 4)), ENDED, ENDED, ENDED]);
        assert_eq!(versions(app.node(), 1).await, [1, 2, 3, 4]);
    });
}

#[test]
fn a_subscriber_that_appends_to_an_ended_stream_gets_a_dead_letter() {
    run(1, async |host| {
        let with_heirs = |builder| with_ledger(builder).service(|_| Heirs);
        let app = TestApp::start_with(&host, function!(|_, _, _| ok("")), with_heirs).await;
        change(app.node(), 3, &[Create]).await.expect("created");
        for purse in [2, 1] {
            change(app.node(), purse, &[Create, End]).await.expect("ended");
        }
        app.pass(HOUR).await;
        let letters = app.node().letters().with_source("heirs").all().await.expect("readable");
        assert!(
            letters.len() == 1 && letters[0].error.contains("purse/2 has ended"),
            "{letters:?}"
        );
        assert_eq!(versions(app.node(), 2).await, [2]);
    });
}

#[test]
fn a_stream_begins_again_only_with_its_whole_state_and_keeps_its_versions() {
    run(1, async |host| {
        let mut app = app(&host).await;
        assert_eq!(
            change(app.node(), 1, &[Create, Fill(9), BeginWrong]).await,
            Err(FaultCode::Internal)
        );
        assert_eq!(
            change(app.node(), 1, &[BeginAgain, Fill(1), BeginAgain, Append(1), Load]).await,
            Ok((11, 14))
        );
        app.restart().await;
        assert_eq!(change(app.node(), 1, &[Load]).await, Ok((11, 14)), "before it is forgotten");
        app.pass(2 * MINUTE).await;
        assert_eq!(versions(app.node(), 1).await, [13, 14]);
        app.restart().await;
        assert_eq!(change(app.node(), 1, &[Fill(1), Load]).await, Ok((12, 15)));
    });
}

#[test]
fn given_when_then_knows_ends_and_new_beginnings() {
    let ledger = Ledger::default();
    let carried = |coins| Carried { purse: 1, coins };
    let past = given().event(carried(2)).begin_again(carried(2));
    let past = past.when(&ledger, Change(1, BeginAgain)).then_begun_again::<Purse>(&1).and();
    assert_eq!(past.state::<Purse>(&1), Some(Purse { coins: 2 }));
    let ended = past.when(&ledger, Change(1, End)).then_reply((2, 4)).then_ended::<Purse>(&1);
    for past in [ended.then_events([Lost { purse: 1 }]).and(), given().end(Lost { purse: 1 })] {
        for op in [Load, Create, Append(1)] {
            past.when(&ledger, Change(1, op)).then_fault(FaultCode::StreamEnded).then_nothing();
        }
    }
}
