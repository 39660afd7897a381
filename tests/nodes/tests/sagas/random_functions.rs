//! Random functions of combinators take the same path in each replay, whatever the latencies and crashes are.

use catga_fuzz::by_tier;
use catga_host::{BoxFuture, Host};
use catga_tests::office::*;
use fastrand::Rng;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

/// Returns the path that it has taken. `name` decides its shape, and later names contain earlier paths: a replay that
/// takes another path asks for other steps, which pauses the saga.
fn random<'a>(saga: &'a Saga, partner: &'a Partner, name: u64, depth: u32) -> BoxFuture<'a, u64> {
    let mix = |one: u64, other: u64| Rng::with_seed(one.rotate_left(7) ^ other).u64(..);
    let part = move |salt| random(saga, partner, mix(name, salt), depth - 1);
    Box::pin(async move {
        match (depth, name % 5) {
            (0, 0) => saga.sleep(Duration::from_millis(name % 30)).await,
            (0, 1) => drop(saga.send(note(&name.to_string())).await),
            (0, 2) => drop(saga.send(tell("yes")).named(&name).await),
            (0, _) => {
                let call = || async {
                    let random = partner.host.random();
                    partner.host.sleep(Duration::from_millis(random % 40)).await;
                    partner.call(["yes", "no", "down"][(random >> 32) as usize % 3]).await
                };
                let answer = saga.run(&name, call).within(SECOND / 5).await;
                return mix(name, answer.is_ok().into());
            }
            (_, 0) => return part(part(1).await).await,
            (_, 1) => return join_all([1, 2, 3].map(part)).await.into_iter().fold(name, mix),
            (_, 2) => return select(part(1), part(2)).await.factor_first().0,
            (_, 3) => {
                let (winner, loser) = select(part(1), part(2)).await.factor_first();
                return mix(part(winner).await, loser.await);
            }
            _ => {
                let (mut parts, mut path) =
                    (FuturesUnordered::from_iter([1, 2, 3].map(part)), name);
                while let Some(next) = parts.next().await {
                    path = random(saga, partner, mix(path, next), 0).await;
                }
                return path;
            }
        }
        name
    })
}

/// `SAGA_SEEDS=250` runs 4,000 functions, and 10,000 in `--long`.
#[test]
fn random_functions_end_with_each_command_once_despite_crashes() {
    let seeds = std::env::var("SAGA_SEEDS")
        .map_or(by_tier(2, 20), |seeds| seeds.parse().expect("a number"));
    let functions = by_tier(16, 40);
    let function = function!(|saga, partner, number| {
        let path = random(saga, partner, number, 3).await;
        saga.sleep(2 * SECOND).named(&("end", path)).await;
        ok("")
    });
    for seed in 1..=seeds {
        run(seed, async |host| {
            let mut app = TestApp::start(&host, function).await;
            app.partner.fail_only(&["down"]);
            if seed % 2 == 0 {
                app.dir = Some("/data");
                app.restart().await;
            }
            let numbers: Vec<_> = (0..functions).map(|_| host.random()).collect();
            let call_all = async |app: &TestApp, deadline| {
                let call = |&number: &u64| {
                    app.node().send(Flow { number }).key(number.to_string()).deadline(deadline)
                };
                join_all(numbers.iter().map(call)).await
            };
            for _ in 0..8 {
                call_all(&app, Duration::from_millis(host.random() % 90)).await;
                app.restart().await;
            }
            let answers = call_all(&app, MINUTE).await;
            assert_eq!(app.node().sagas().list(None, "", 3).await.expect("listed").items, []);
            assert_eq!(answers, vec![ok(""); functions]);
            let mut notes = app.notes().await;
            notes.sort();
            assert!(
                notes.len() > functions && notes.is_sorted_by(|one, next| one < next),
                "{notes:?}"
            );
        });
    }
}
