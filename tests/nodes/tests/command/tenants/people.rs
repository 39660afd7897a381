//! Two tenants have two people with one id.

use catga::PersonErased;

use super::*;

/// Encrypts for the person with this bare id; with the flag by `numbered_person`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "member.greet", reply = Personal<String>)]
struct GreetMember(String, bool);

/// Decrypts with the current tenant's person of that id.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "customer.address", reply = String)]
struct Address(Personal<String>);

struct Club;

#[service]
impl Club {
    async fn greet(&self, cmd: GreetMember, tx: &mut Tx) -> Answer<Personal<String>> {
        let GreetMember(id, is_numbered) = cmd;
        let person = if is_numbered { tx.numbered_person(&id).await } else { tx.person(&id).await };
        Ok(person?.encrypt(&id)?)
    }

    async fn address(&self, Address(name): Address, tx: &mut Tx) -> Answer<String> {
        Ok(tx.person(name.person()).await?.decrypt(&name)?)
    }
}

#[test]
fn an_erasure_hits_only_the_person_of_its_tenant_also_after_a_restart() {
    run(1, async |host| {
        let node = start(&host, billing()).await;
        let north = greet(&node, "north", 7).await;
        let south = greet(&node, "south", 7).await;
        assert_eq!([north.person(), south.person()], ["customer/7"; 2]);

        let node = start(&host, billing()).await;
        assert_eq!(code(erase(&node, "west", 7).await), Some(FaultCode::InvalidMessage));
        assert_eq!(erase(&node, "north", 7).await, Ok(()));
        assert!(is_erased(&node, &north).await);
        assert!(!is_erased(&node, &south).await);
        assert_eq!(
            fault(node.send(Greet(7)).tenant("north").await).code(),
            FaultCode::PersonErased
        );
        assert_eq!(greet(&node, "south", 7).await, south);

        let page = node.events().all_tenants().of::<PersonErased>().page(10).await.expect("read");
        let erased: PersonErased = page.events[0].decode().expect("an erasure");
        assert_eq!((&*erased.person, erased.tenant.as_deref()), ("customer/7", Some("north")));
    });
}

#[test]
fn a_follower_erases_for_the_current_tenant() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(|_| billing()).await;
        let follower = &nodes[(leader(&nodes) + 1) % 3];
        let north = greet(follower, "north", 7).await;
        let south = greet(follower, "south", 7).await;
        let erasure = async { follower.erase_person("customer/7", "a letter").await };
        within("south", erasure).await.expect("erased");
        host.sleep(SECOND).await;
        for node in &nodes {
            assert!(!is_erased(node, &north).await);
            assert!(is_erased(node, &south).await);
        }
    });
}

#[test]
fn a_call_without_a_tenant_neither_adds_nor_uses_nor_erases_a_person() {
    run(1, async |host| {
        let node = start(&host, billing()).await;
        let north = greet(&node, "north", 7).await;
        assert_denied(node.send(Greet(7)).await);
        assert_denied(node.send(Greet(8)).await);
        for erased in [
            node.people().erase(&("customer", 7), "a letter").await,
            node.erase_person("customer/7", "a letter").await,
        ] {
            let refusal = erased.expect_err("it names no tenant");
            assert!(refusal.message().contains("tenant"), "{refusal}");
        }
        assert!(!is_erased(&node, &north).await);
    });
}

#[test]
fn a_transaction_does_not_decrypt_with_the_person_of_another_tenant() {
    run(1, async |host| {
        let node = start(&host, billing().service(|_| Club)).await;
        let greeted = node.send(GreetMember("ann".into(), false)).tenant("north").await;
        let name = greeted.expect("greeted");
        assert_eq!(node.send(Address(name.clone())).tenant("north").await, Ok("ann".into()));
        assert!(node.send(Address(name)).tenant("south").await.is_err());
    });
}

#[test]
fn a_person_from_before_the_tenants_is_for_no_tenant_until_it_is_assigned() {
    run(1, async |host| {
        let node = start(&host, without_tenants()).await;
        let assigned = node.send(Greet(7)).await.expect("greeted");
        let unowned = node.send(Greet(8)).await.expect("greeted");

        let node = start(&host, billing()).await;
        assert_eq!(node.send(Greet(7)).await, Ok(assigned.clone()));
        assert_denied(node.send(Greet(7)).tenant("north").await);
        assert!(erase(&node, "north", 7).await.is_err());
        node.people().erase(&("customer", 8), "a letter").await.expect("erased");
        assert!(is_erased(&node, &unowned).await);

        node.tenants().assign_person(&("customer", 7), "north").await.expect("assigned");
        assert_denied(node.send(Greet(7)).await);
        assert_eq!(greet(&node, "north", 7).await, assigned);
        assert_ne!(greet(&node, "south", 7).await, assigned);
        erase(&node, "south", 7).await.expect("erased");
        assert!(!is_erased(&node, &assigned).await);
        erase(&node, "north", 7).await.expect("erased");
        assert!(is_erased(&node, &assigned).await);
    });
}

#[test]
fn with_global_ids_all_tenants_have_one_person() {
    run(1, async |host| {
        let node = start(&host, billing().person_ids_are_global()).await;
        let north = greet(&node, "north", 7).await;
        assert_eq!(greet(&node, "south", 7).await, north);
        erase(&node, "south", 7).await.expect("erased");
        assert!(is_erased(&node, &north).await);
    });
}

#[test]
fn a_bare_number_is_a_person_only_by_request() {
    run(1, async |host| {
        let node = start(&host, without_tenants().service(|_| Club)).await;
        let refusal = fault(node.send(GreetMember("17".into(), false)).await);
        assert!(refusal.message().contains("numbered_person"), "{refusal}");
        assert!(node.send(GreetMember("17b".into(), false)).await.is_ok());
        let name = node.send(GreetMember("17".into(), true)).await.expect("greeted");
        node.people().erase(&17, "a letter").await.expect("erased");
        assert!(is_erased(&node, &name).await);
    });
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "letter.addressed", stream = Letter, key = tenant)]
struct Addressed {
    tenant: String,
    name: Personal<String>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Letter(Personal<String>);

#[aggregate(name = "letter")]
impl Letter {
    fn addressed(event: &Addressed) -> Self {
        Self(event.name.clone())
    }
}

#[test]
fn a_person_is_shared_also_by_a_stream_that_was_assigned_later() {
    run(1, async |host| {
        let node = start(&host, without_tenants()).await;
        let name = node.send(Greet(7)).await.expect("greeted");
        let event = Addressed { tenant: "south".into(), name: name.clone() };
        node.publish(event).await.expect("published");

        let node = start(&host, billing()).await;
        node.tenants().assign_person(&("customer", 7), "north").await.expect("assigned");
        node.tenants().assign::<Letter>(&"south", "south").await.expect("assigned");
        assert_eq!(code(erase(&node, "north", 7).await), Some(FaultCode::WrongState));
        assert!(!is_erased(&node, &name).await);
    });
}

#[test]
fn only_an_operator_erases_a_person_whom_tenants_have_shared() {
    run(1, async |host| {
        // With global ids, people are stored as in the releases that knew no people of tenants.
        let node = start(&host, billing().person_ids_are_global()).await;
        let shared = greet(&node, "north", 7).await;
        let own = greet(&node, "north", 8).await;
        let cleared = greet(&node, "north", 9).await;
        for (tenant, name) in [("north", &own), ("south", &shared)] {
            let event = Addressed { tenant: tenant.into(), name: name.clone() };
            within(tenant, node.publish(event)).await.expect("published");
        }

        let node = start(&host, billing()).await;
        for tenant in ["north", "south"] {
            assert_eq!(code(erase(&node, tenant, 7).await), Some(FaultCode::WrongState));
        }
        let of_south = greet(&node, "south", 7).await;
        assert_eq!(code(erase(&node, "south", 7).await), Some(FaultCode::WrongState));
        assert!(node.people().erase(&("customer", 8), "a letter").await.is_err());
        assert_eq!(erase(&node, "north", 8).await, Ok(()));
        assert_eq!(
            code(node.tenants().clear("north", "it has left").await),
            Some(FaultCode::WrongState)
        );
        assert!(is_erased(&node, &cleared).await);
        assert!(!is_erased(&node, &shared).await);

        node.erase_person("customer/7", "a letter").await.expect("erased");
        assert!(is_erased(&node, &shared).await);
        assert!(!is_erased(&node, &of_south).await);
        assert_eq!(erase(&node, "south", 7).await, Ok(()));
    });
}
