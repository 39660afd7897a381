use parking_lot::Mutex;

use super::*;

/// The nodes on which the task runs now.
#[derive(Clone, Default)]
struct Running(Arc<Mutex<Vec<usize>>>);

struct Run(Running, usize);

impl Drop for Run {
    fn drop(&mut self) {
        self.0.0.lock().retain(|it| *it != self.1);
    }
}

impl Running {
    fn program(&self, number: usize) -> Builder {
        let running = self.clone();
        printer(number).singleton("printer", move |node, lease| {
            let run = Run(running.clone(), number);
            running.0.lock().push(number);
            async move {
                let _run = run;
                loop {
                    node.send(Print { token: lease.token(), seconds: 1 }).await?;
                }
            }
        })
    }

    /// Waits until the task runs on another node than `former`, and fails if it ever runs on two.
    async fn wait_until_moved(&self, cluster: &TestCluster, former: Option<usize>) -> usize {
        let has_moved = || {
            let running = self.0.lock();
            assert!(running.len() <= 1, "{running:?}");
            !running.is_empty() && running.first().copied() != former
        };
        cluster.wait_until("the singleton moves", has_moved).await;
        self.0.lock()[0]
    }
}

#[test]
fn a_singleton_runs_on_one_node_through_a_partition_and_a_shutdown() {
    both_clusters(async |host, cluster| {
        let running = Running::default();
        let nodes = cluster.start_all(|number| running.program(number)).await;
        let first = running.wait_until_moved(&cluster, None).await;
        cluster.isolate(first);
        let second = running.wait_until_moved(&cluster, Some(first)).await;
        cluster.heal();
        host.sleep(LEASE_TIME).await;
        assert_eq!(*running.0.lock(), [second]);
        assert!(nodes[second].shutdown().await);
        let moved = timeout(&**host, SECOND * 3, running.wait_until_moved(&cluster, Some(second)));
        moved.await.expect("it need not expire");
    });
}

#[test]
fn work_that_a_singleton_has_spawned_has_time_to_stop() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let is_working = Arc::new(Mutex::new(false));
        let working = is_working.clone();
        let task = move |_, lease: Lease| {
            let working = working.clone();
            let work = tokio::spawn(async move {
                *working.lock() = true;
                lease.lost().await;
                tokio::time::sleep(LEASE_TIME / 20).await;
                *working.lock() = false;
            });
            async { Ok(work.await?) }
        };
        let program =
            |it| if it == 0 { printer(it).singleton("printer", task.clone()) } else { printer(it) };
        let nodes = cluster.start_all(program).await;
        cluster.wait_until("it works", || *is_working.lock()).await;
        let next = async { (acquire(&nodes[1]).await, *is_working.lock()).1 };
        assert!(!tokio::join!(next, nodes[0].shutdown()).0);
    });
}

#[test]
fn a_singleton_that_keeps_ending_is_started_again_and_reported() {
    run(1, async |host| {
        let kept = Arc::new(Mutex::new(Vec::new()));
        let leases = kept.clone();
        let builder = printer(0).host(host.clone()).singleton("poller", move |_, lease| {
            leases.lock().push(lease);
            let runs = leases.lock().len();
            async move {
                match runs {
                    1 => panic!("on purpose"),
                    2 => Ok(()),
                    3 => Err("the feed is down".into()),
                    _ => std::future::pending().await,
                }
            }
        });
        let node = builder.start().await.expect("it starts");
        host.sleep(LEASE_TIME).await;
        assert_eq!(
            Vec::from_iter(kept.lock().iter().map(Lease::is_held)),
            [false, false, false, true]
        );
        assert_eq!(
            node.health().degraded,
            ["singleton `poller` has ended 3 time(s) on this node: the feed is down"]
        );
        host.sleep(Duration::from_mins(10)).await;
        assert_eq!(node.health().degraded, [""; 0]);
        node.shutdown().await;
    });
}

#[test]
fn a_singleton_that_panics_when_it_is_dropped_is_started_again() {
    struct Panics;
    impl Drop for Panics {
        fn drop(&mut self) {
            panic!("on purpose");
        }
    }
    run(1, async |host| {
        let runs = Arc::new(Mutex::new(0));
        let counted = runs.clone();
        let builder = printer(0).host(host.clone()).singleton("poller", move |_, lease| {
            *counted.lock() += 1;
            let guard = (*counted.lock() == 1).then(|| Panics);
            async move {
                if guard.is_some() {
                    tokio::spawn(lease.release());
                }
                std::future::pending().await
            }
        });
        let node = builder.start().await.expect("it starts");
        host.sleep(LEASE_TIME).await;
        assert_eq!(*runs.lock(), 2);
        node.shutdown().await;
    });
}

#[test]
fn a_singleton_needs_a_name_of_its_own() {
    run(1, async |host| {
        for (names, why) in [(["a", " a"], "two singletons"), (["a", ""], "is empty")] {
            let add = |builder: Builder, name| builder.singleton(name, async |_, _| Ok(()));
            let builder = names.into_iter().fold(printer(0).host(host.clone()), add);
            let error = builder.start().await.expect_err("refused").to_string();
            assert!(error.contains(why), "{error}");
        }
    });
}

/// The number of runs in a minute of a singleton that always fails after `lasting`.
fn runs_in_a_minute(lasting: Duration) -> usize {
    run(1, async |host| {
        let runs = Arc::new(Mutex::new(0));
        let counted = runs.clone();
        let builder = printer(0).host(host.clone()).singleton("poller", move |node, _| {
            *counted.lock() += 1;
            async move {
                node.host().sleep(lasting).await;
                Err("the feed has hung up".into())
            }
        });
        let node = builder.start().await.expect("it starts");
        host.sleep(Duration::from_mins(1)).await;
        node.shutdown().await;
        *runs.lock()
    })
}

#[test]
fn only_a_singleton_that_fails_at_once_gets_growing_pauses() {
    let runs = [0, 2].map(|seconds| runs_in_a_minute(Duration::from_secs(seconds)));
    assert!(runs[0] < 15 && runs[1] > 24, "{runs:?}");
}
