//! Index methods run before the commit, so that one caller's value stops no list.

use super::*;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "member.named", stream = Member, key = id)]
struct Named {
    id: u32,
    name: String,
}

/// Removes the last byte of the name.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "member.shortened", stream = Member, key = id)]
struct Shortened {
    id: u32,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Member {
    name: String,
}

#[aggregate(name = "member")]
impl Member {
    fn named(&mut self, event: &Named) {
        self.name.clone_from(&event.name);
    }

    fn shortened(&mut self, _event: &Shortened) {
        self.name.truncate(self.name.len() - 1);
    }

    /// Panics for an empty name, and for `Émile`.
    #[index]
    fn initial(&self) -> &str {
        &self.name[..1]
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Way {
    Create,
    Emit,
    Append,
    /// Appends a valid name after the given one.
    EmitAndCorrect,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "member.name")]
struct Name(Way, Named);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "member.shorten")]
struct Shorten(u32);

struct Club;

#[service]
impl Club {
    async fn name(&self, cmd: Name, tx: &mut Tx) -> Answer<()> {
        let Name(way, event) = cmd;
        let id = event.id;
        match way {
            Way::Create => _ = tx.create(event)?,
            Way::Emit => _ = tx.open::<Member>(&id).await?.emit(event)?,
            Way::Append => tx.append(event),
            Way::EmitAndCorrect => {
                tx.open::<Member>(&id).await?.emit(event)?;
                tx.append(named(id, "Emile"));
            }
        }
        Ok(())
    }

    async fn shorten(&self, cmd: Shorten, tx: &mut Tx) -> Answer<()> {
        tx.append(Shortened { id: cmd.0 });
        Ok(())
    }
}

fn named(id: u32, name: &str) -> Named {
    Named { id, name: name.to_owned() }
}

fn club() -> Builder {
    Catga::builder().service(|_| Club).aggregate::<Member>()
}

async fn names(node: &Node) -> Vec<String> {
    let members = node.states::<Member>().by(Member::INITIAL).take(9).await.expect("a list");
    members.into_iter().map(|member| member.name).collect()
}

#[track_caller]
fn assert_refused(refusal: &Fault, cause: &str) {
    assert_eq!(refusal.code(), FaultCode::Panicked, "{refusal}");
    assert!(refusal.message().contains(cause), "{refusal}");
}

#[test]
fn no_way_of_recording_accepts_a_state_for_which_an_index_method_panics() {
    run(1, async |host| {
        let node = start_in_memory(&host, club()).await;
        for (id, way) in (1..).zip([Way::Create, Way::Emit, Way::Append]) {
            assert_refused(&fault(node.send(Name(way, named(id, "Émile"))).await), "`initial`");
            node.send(Name(way, named(id, "Ann"))).await.expect("accepted");
        }
        let published = node.publish(named(1, "Émile")).await;
        assert_refused(&published.expect_err("refused"), "`initial`");
        let appended = node.append([named(4, "Émile")]).await;
        assert_refused(&appended.expect_err("refused"), "`initial`");

        assert_eq!(names(&node).await, ["Ann"; 3]);
        assert_eq!(findings(&node), NO_FINDINGS);
    });
}

#[test]
fn an_event_without_a_load_is_tried_on_the_recorded_state() {
    run(1, async |host| {
        let node = start_in_memory(&host, club()).await;
        node.publish(named(1, "Al")).await.expect("accepted");
        node.publish(named(2, "Zoé")).await.expect("accepted");
        node.send(Shorten(1)).await.expect("a letter is left");
        assert_refused(&fault(node.send(Shorten(1)).await), "`initial`");
        assert_refused(&fault(node.send(Shorten(2)).await), "a fold");
        assert_eq!(names(&node).await, ["A", "Zoé"]);
    });
}

#[test]
fn only_the_last_state_of_a_transaction_is_checked() {
    run(1, async |host| {
        let node = start_in_memory(&host, club()).await;
        node.send(Name(Way::EmitAndCorrect, named(1, "Émile"))).await.expect("accepted");
        assert_eq!(names(&node).await, ["Emile"]);
    });
}

#[test]
fn a_lagging_node_catches_up_before_it_refuses_an_event() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let [leader, lagging, _third] = cluster.start_all(|_| club()).await;
        leader.publish(named(1, "A")).await.expect("accepted");
        host.sleep(Duration::from_secs(1)).await;
        cluster.log().set_lagging(1, true);
        leader.publish(named(1, "Ann")).await.expect("accepted");

        let catch_up = async {
            host.sleep(Duration::from_millis(100)).await;
            cluster.heal();
        };
        let (shortened, ()) = tokio::join!(lagging.publish(Shortened { id: 1 }), catch_up);
        shortened.expect("two letters are left");
        assert_eq!(names(&leader).await, ["An"]);
    });
}

#[test]
fn the_test_of_a_handler_runs_the_index_methods_too() {
    let command = Name(Way::Append, named(1, "Émile"));
    _ = catga_testkit::given().when(&Club, command).then_fault(FaultCode::Panicked);
}
