//! The declarations that stop the start.

use super::bank::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "mail.send")]
struct Mail;

struct Mails;

#[service]
impl Mails {
    async fn mail(&self, _cmd: Mail) -> Answer<()> {
        Ok(())
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Bookings(u64);

#[projection(name = "bookings", version = 1)]
impl Bookings {
    fn booked(&mut self, _event: &Booked) {
        self.0 += 1;
    }
}

#[test]
fn a_projection_needs_a_declaration_also_on_one_shard() {
    for count in [1, 4] {
        run(1, async |host| {
            let start = |shards: Shards| {
                let builder =
                    shard(&MemoryCalls::new(), &shards.local::<Mail>(), 0).host(host.clone());
                let builder = builder.service(|wiring| {
                    wiring.projection::<Bookings>();
                    Mails
                });
                Box::pin(builder.start())
            };
            assert_refused(start(hashed(count)).await, "`.projection::<…>()`");
            start(hashed(count).projection::<Bookings>()).await.expect("it starts");
        });
    }
}

#[tokio::test]
async fn a_wrong_declaration_is_named() {
    let calls = &MemoryCalls::new();
    let caller = |shards| Catga::builder().import(import(calls, &shards, "web"));
    let own = || import(calls, &hashed(4), "accounts-0");
    let accounts = || Catga::builder().service(|_| Accounts(0));
    let first = || shard(calls, &hashed(4), 0);
    for (builder, why) in [
        (caller(Shards::hashed("accounts", 4)), "`account.book` has no key"),
        (caller(hashed(0)), "1 to 1024 shards"),
        (caller(hashed(usize::MAX)), "1 to 1024 shards"),
        (caller(hashed(4).key(|it: &Book| it.1)), "`account.book` is declared twice"),
        (caller(keyed(Shards::placed("a", ["b", "b"], |_| None))), "two shards are called `b`"),
        (accounts().shard(4, own()), "the numbers 0 to 3"),
        (accounts().shard(0, own()), "`.trusted_shards(…)`"),
        (accounts().shard(0, own().events::<(Booked,)>()), "cannot copy from the others"),
        (first().service(|_| Mails), "`mail.send` would run on whichever shard"),
        (first().schedule("fee", "0 0 * * *", || Book(1, -1)), "several shards could send"),
    ] {
        assert_refused(Box::pin(builder.start()).await, why);
    }
    let declared = shard(calls, &hashed(4).local::<Mail>(), 0).service(|_| Mails);
    let node = Box::pin(declared.schedule("news", "0 0 * * *", || Mail).start()).await;
    assert_eq!(node.expect("it starts").send(Mail).await, Ok(()));
}
