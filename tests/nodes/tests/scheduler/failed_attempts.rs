//! A failed attempt records its own error, and not the whole send or saga.

use catga_tests::office::*;

async fn on_disk(host: &std::sync::Arc<catga_testkit::VirtualHost>, function: Function) -> TestApp {
    let mut app = TestApp::start(host, function).await;
    app.dir = Some("/data");
    app.restart().await;
    app
}

/// How often the files of the history contain `text`.
fn recorded(app: &TestApp, text: &str) -> usize {
    let disk = app.host.disk();
    let files = disk.paths().into_iter().filter(|path| path.starts_with("/data/journal/history"));
    let count = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).matches(text).count();
    files
        .filter_map(|path| disk.contents(path).ok())
        .map(|it| catga_journal::segment::decompressed(&it))
        .map(count)
        .sum()
}

#[test]
fn the_failure_of_a_step_does_not_record_those_of_the_other_steps() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            let results = join_all((0..40).map(|_| saga.send(tell("a")))).await;
            results.into_iter().collect()
        });
        let mut app = on_disk(&host, function).await;
        app.partner.fail_only(&["a"]);
        app.begin().await;
        app.pass(3 * SECOND).await;
        app.node().shutdown().await;
        let (errors, attempts) = (recorded(&app, "the partner is down"), app.partner.calls().len());
        assert!(errors <= 4 * attempts, "{errors} errors for {attempts} attempts");
        app.restart().await;
        let steps = app.saga().status().await.expect("it exists").steps;
        assert!(steps.iter().all(|step| step.attempts >= 4 && step.last_error.is_some()));
        app.partner.fail_only(&[]);
        assert_eq!(app.answer().await, ok(&"a".repeat(40)));
    });
}

#[test]
fn the_failure_of_a_send_does_not_record_a_large_payload_again() {
    run(1, async |host| {
        let mut app = on_disk(&host, function!(|_, _, _| REFUSED)).await;
        let text = format!("the letter{}", ".".repeat(2000));
        app.partner.fail_only(&[&text]);
        app.transact(move |tx| _ = tx.send(tell(&text)).named("big")).await.expect("sent");
        app.pass(10 * SECOND).await;
        app.restart().await;
        app.pass(2 * MINUTE).await;
        app.assert_warns("sends that keep failing: 1, such as big").await;
        let listed = app.node().sends().list("", 1).await.expect("listed").items;
        assert_eq!(listed[0].attempts as usize, app.partner.calls().len());
        app.node().shutdown().await;
        assert_eq!(recorded(&app, "the letter"), 1);
        app.restart().await;
        app.partner.fail_only(&[]);
        let before = app.partner.calls().len();
        app.node().sends().retry("big").await.expect("it has failed");
        app.pass(2 * MINUTE).await;
        assert_eq!(app.partner.calls().len(), before + 1);
        assert_eq!(app.node().health().degraded, [""; 0]);
    });
}
