//! A handler or a subscriber without a tenant acts for one.

use super::*;

/// Issues the invoice for the tenant, with a reminder and a customer. Replies with the tenant of the current call.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "tenant.sign-up", reply = Option<String>)]
struct SignUp(String, u64);

/// Pays the invoice for its owner. Replies false if it does not exist.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.notify", reply = bool)]
struct Webhook(u64);

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.received", stream = Order, key = number)]
struct Received {
    number: u64,
    seller: String,
}

/// All tenants share it.
#[derive(Clone, Default)]
struct Order;

#[aggregate(name = "order")]
impl Order {
    fn received(&mut self, _event: &Received) {}
}

struct Reception;

#[service]
impl Reception {
    async fn sign_up(&self, SignUp(tenant, number): SignUp, tx: &mut Tx) -> Answer<Option<String>> {
        tx.for_tenant(tenant)?;
        tx.create(Issued { number })?;
        tx.send(Pay(number)).named("due").after(REMINDER);
        tx.person(&("customer", 7)).await?;
        Ok(Context::current().tenant.as_deref().map(str::to_owned))
    }

    async fn notify(&self, Webhook(number): Webhook, tx: &mut Tx) -> Answer<bool> {
        let exists = tx.for_tenant_of::<Invoice>(&number).await?;
        if exists {
            tx.append(Paid { number });
        }
        Ok(exists)
    }

    #[subscriber(name = "bill", each = "cluster", from = "start")]
    async fn bill(&self, event: &Received, tx: &mut Tx) -> Result<(), Fault> {
        tx.for_tenant(event.seller.as_str())?;
        tx.create(Issued { number: event.number })?;
        Ok(())
    }
}

/// Pays each new invoice.
struct Cashier;

#[service]
impl Cashier {
    #[subscriber(name = "collect", each = "cluster", from = "start")]
    async fn collect(&self, event: &Issued, tx: &mut Tx) -> Result<(), Fault> {
        tx.append(Paid { number: event.number });
        Ok(())
    }
}

fn with_reception() -> Builder {
    billing().shared_by_tenants::<Order>().service(|_| Reception)
}

fn sign_up(tenant: &str, number: u64) -> SignUp {
    SignUp(tenant.to_owned(), number)
}

#[test]
fn a_guest_founds_a_tenant_with_its_streams_jobs_and_people_through_a_follower() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(|_| with_reception()).await;
        let follower = &nodes[(leader(&nodes) + 1) % 3];
        assert_eq!(follower.send(sign_up("north", 1)).await, Ok(Some("north".into())));
        assert_eq!(invoices_of(follower, "north").await, Ok(vec![1]));
        assert_denied(follower.send(Pay(1)).await);
        let jobs = follower.sends().list("", 10).await.expect("listed").items;
        assert_eq!(Vec::from_iter(jobs.iter().map(|job| job.tenant.as_deref())), [Some("north")]);
        assert!(erase(follower, "south", 7).await.is_err());
        assert_eq!(erase(follower, "north", 7).await, Ok(()));
    });
}

#[test]
fn the_key_stays_with_the_guest() {
    run(1, async |host| {
        let node = start(&host, with_reception()).await;
        let north = Ok(Some("north".to_owned()));
        assert_eq!(node.send(sign_up("north", 1)).key("k").await, north);
        assert_eq!(node.send(sign_up("north", 1)).key("k").await, north);

        let node = start(&host, with_reception()).await;
        assert_eq!(node.send(sign_up("north", 1)).key("k").await, north);
        assert_eq!(node.send(sign_up("north", 2)).key("k").tenant("north").await, north);
        assert_eq!(invoices_of(&node, "north").await, Ok(vec![1, 2]));
    });
}

#[test]
fn a_call_acts_for_no_other_tenant_than_its_own() {
    run(1, async |host| {
        let node = start(&host, with_reception()).await;
        issue_two(&node).await;
        assert_denied(node.send(sign_up("north", 3)).tenant("south").await);
        assert_denied(node.send(Webhook(1)).tenant("south").await);
        assert_eq!(node.send(Webhook(1)).tenant("north").await, Ok(true));
        assert_eq!(fault(node.send(sign_up("", 3)).await).code(), FaultCode::InvalidMessage);
    });
}

#[test]
fn acting_for_a_tenant_needs_the_declaration() {
    run(1, async |host| {
        let node = start(&host, without_tenants().service(|_| Reception)).await;
        let refusal = fault(node.send(sign_up("north", 1)).await);
        assert!(refusal.message().contains(".separate_tenants()"), "{refusal}");
    });
}

#[test]
fn a_webhook_acts_for_the_owner_of_its_stream() {
    run(1, async |host| {
        let node = start(&host, with_reception()).await;
        issue_two(&node).await;
        for (number, exists) in [(1, true), (2, true), (3, false)] {
            assert_eq!(node.send(Webhook(number)).await, Ok(exists));
        }
        let page = node.events().all_tenants().of::<Paid>().page(10).await.expect("read");
        let tenants = Vec::from_iter(page.events.iter().map(|event| event.meta.tenant.as_deref()));
        assert_eq!(tenants, [Some("north"), Some("south")]);
    });
}

#[test]
fn a_subscriber_acts_for_another_tenant_in_each_delivery() {
    run(1, async |host| {
        let node = start(&host, with_reception()).await;
        for (number, seller) in [(1, "north"), (2, "south"), (3, "north")] {
            node.publish(Received { number, seller: seller.into() }).await.expect("published");
        }
        host.sleep(10 * SECOND).await;
        assert_eq!(invoices_of(&node, "north").await, Ok(vec![1, 3]));
        assert_eq!(invoices_of(&node, "south").await, Ok(vec![2]));
    });
}

#[test]
fn an_old_event_gives_its_subscribers_the_owner_of_its_stream() {
    run(1, async |host| {
        start(&host, without_tenants()).await.send(Issue(3)).await.expect("issued");
        let node = start(&host, billing()).await;
        node.tenants().assign::<Invoice>(&3, "north").await.expect("assigned");

        let node = start(&host, billing().service(|_| Cashier)).await;
        host.sleep(10 * SECOND).await;
        let page = node.events().all_tenants().of::<Paid>().page(10).await.expect("read");
        let tenants = Vec::from_iter(page.events.iter().map(|event| event.meta.tenant.as_deref()));
        assert_eq!(tenants, [Some("north")]);
    });
}

#[test]
fn a_delivery_with_a_tenant_waits_for_a_release_with_the_declaration() {
    run(1, async |host| {
        issue_two(&start(&host, billing()).await).await;
        let node = start(&host, without_tenants().service(|_| Cashier)).await;
        host.sleep(10 * SECOND).await;
        assert_eq!(payments(&node, 1).await, 0);

        let node = start(&host, billing().service(|_| Cashier)).await;
        let is_paid = async || payments(&node, 1).await == 1;
        Wait::secs(600).every_ms(1000).until_async("it is delivered", is_paid).await;
    });
}
