//! The hot streams name the read model for which commands wait.

use super::*;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "ticket.draw")]
struct Draw {}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "ticket.drawn", stream = Ticket, key = number)]
struct Drawn {
    number: u32,
}

#[derive(Clone, Default)]
struct Ticket;

#[aggregate(name = "ticket")]
impl Ticket {
    fn drawn(&mut self, _event: &Drawn) {}
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Tickets(u32);

#[projection(name = "tickets", version = 1)]
impl Tickets {
    fn drawn(&mut self, _event: &Drawn) {
        self.0 += 1;
    }
}

struct Dispenser(View<Tickets>);

#[service]
impl Dispenser {
    async fn draw(&self, _cmd: Draw, tx: &mut Tx) -> Answer<()> {
        let number = self.0.read(|tickets| tickets.0)?;
        tokio::time::sleep(Duration::from_millis(20)).await;
        tx.append(Drawn { number });
        Ok(())
    }
}

#[test]
fn the_read_model_of_serial_commands_is_hot_also_for_a_viewer() {
    run(1, async |host| {
        let builder = workshop().service(|n| Dispenser(n.projection()));
        let site = Site::one(&host, builder, routes()).await;
        for drawn in join_all((0..8).map(|_| site.nodes[0].send(Draw {}).into_future())).await {
            drawn.expect("it is drawn");
        }

        let hot = site[0].json("/cluster/hot-streams").await;
        let first = &hot["items"][0];
        assert_eq!([&first["name"], &first["view"]], ["tickets", "tickets"], "{hot:#}");
        assert!(number(&first["conflicts"]) >= 7.0 && number(&first["waitedMs"]) > 0.0, "{hot:#}");
        let seen = site[0].as_role(Role::Viewer).await.get("/cluster/hot-streams").await;
        assert_eq!(seen.json["items"][0]["view"], "tickets");
    });
}
