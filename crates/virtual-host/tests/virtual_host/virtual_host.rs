//! The clocks and tasks of a machine. The tests of the testkit run nodes on it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use catga_host::{Host, TaskEnd};
use catga_virtual_host::{VirtualHost, time};

const HOUR: Duration = Duration::from_secs(60 * 60);
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

#[test]
fn timers_end_in_order() {
    catga_virtual_host::run(1, async |host| {
        let ticks = Arc::new(Mutex::new(Vec::new()));
        for (name, period) in [("fast", 2), ("slow", 5)] {
            let (clock, ticks) = (host.clone(), ticks.clone());
            let ticking = async move {
                loop {
                    clock.sleep(Duration::from_secs(period)).await;
                    ticks.lock().unwrap().push((name, clock.now().as_secs()));
                }
            };
            drop(host.spawn(name, Box::pin(ticking)));
        }
        host.advance(Duration::from_secs(9)).await;
        assert_eq!(host.now(), Duration::from_secs(9));
        let expected = [("fast", 2), ("fast", 4), ("slow", 5), ("fast", 6), ("fast", 8)];
        assert_eq!(*ticks.lock().unwrap(), expected);
        assert_eq!(host.tasks(), ["fast", "slow"]);
    });
}

#[test]
fn the_wall_clock_advances_and_can_be_set() {
    catga_virtual_host::run(1, async |host| {
        assert_eq!(host.wall(), time("2026-01-01T00:00:00Z"));
        host.advance(HOUR).await;
        assert_eq!(host.wall(), time("2026-01-01T01:00:00Z"));
        host.set_wall(time("1970-01-01T00:10:00Z"));
        assert_eq!(host.wall(), time("1970-01-01T00:10:00Z"));
        host.advance(HOUR).await;
        assert_eq!(host.wall(), time("1970-01-01T01:10:00Z"));
        host.step_wall(DAY);
        assert_eq!(host.wall(), time("1970-01-02T01:10:00Z"));
        host.step_wall_back(HOUR);
        assert_eq!(host.wall(), time("1970-01-02T00:10:00Z"));
        host.step_wall_back(30 * DAY);
        assert_eq!(host.wall(), time("1970-01-01T00:00:00Z"));
        assert_eq!(host.now(), 2 * HOUR, "the monotonic clock goes on");
    });
}

#[test]
fn a_panic_of_a_task_is_reported() {
    catga_virtual_host::run(1, async |host| {
        let task = host.spawn("burns", Box::pin(async { panic!("oh") }));
        let TaskEnd::Panicked(message) = task.await else { panic!("it panics") };
        assert!(message.contains("burns"), "{message}");
        assert_eq!(host.spawn("ends", Box::pin(async {})).await, TaskEnd::Finished);
        assert_eq!(host.tasks(), [""; 0]);
    });
}

#[tokio::test(start_paused = true)]
async fn a_machine_works_in_a_paused_runtime_and_listens_on_loopback() {
    let host = VirtualHost::new(5);
    assert_eq!(host.seed(), 5);
    let listener = host.listen("127.0.0.1:0".parse().unwrap()).await.expect("listens");
    assert_ne!(listener.local_addr().expect("an address").port(), 0);
    assert!(format!("{host:?}").starts_with("VirtualHost { seed: 5, now: 0ns"), "{host:?}");
}

#[tokio::test]
#[should_panic(expected = "or use `VirtualHost::new` in a `#[tokio::test(start_paused = true)]`")]
async fn run_in_another_runtime_panics_with_advice() {
    catga_virtual_host::run(1, async |_host| ());
}
