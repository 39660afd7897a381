//! The programs of `docs/recipes`.

mod expiring_hold {
    program!("recipes/expiring-hold.md");

    contract! { Api: Hold, Pay, Expire }

    #[test]
    fn only_unpaid_seats_become_free() {
        let program = Program::new::<Api>(PROGRAM, |_| page!("builder-1")).keys(|shards| {
            let shards = shards.key(|cmd: &Hold| cmd.seat).key(|cmd: &Pay| cmd.seat);
            shards.key(|cmd: &Expire| cmd.seat).streams::<Seat>()
        });
        program.check(async |app| {
            let mut holds = Vec::new();
            for seat in 0..12 {
                holds.push(Pay { seat, hold: app.node().send(Hold { seat }).await.unwrap() });
            }
            let late = holds.split_off(6);
            app.pass_seconds(14 * 60).await;
            for pay in holds {
                assert_eq!(app.node().send(pay).await, Ok(()));
            }
            app.pass_seconds(2 * 60).await;
            for pay in late {
                assert_eq!(app.node().send(pay).await, Err(Unavailable.into()));
            }
            for seat in 0..12 {
                assert_eq!(app.node().send(Hold { seat }).await.is_ok(), seat >= 6);
            }
        });
    }
}

mod find_a_person {
    program!("recipes/find-a-person.md");

    contract! { Api: Register, Find }

    impl Clone for Find {
        fn clone(&self) -> Self {
            Self { email: self.email.clone() }
        }
    }

    #[test]
    fn each_customer_is_found_until_the_erasure() {
        Program::new::<Api>(PROGRAM, |_| page!("builder-1").personal_data(shared_root_keys()))
            .keys(|shards| shards.key(|cmd: &Register| cmd.customer).streams::<Customer>())
            .needs(declarations!(.index(EMAILS, Sharded::PerShard).list(Customer::BUCKET)))
            .check(async |app| {
                for customer in 0..12 {
                    let email = format!("c{customer}@example.com");
                    app.node().send(Register { customer, email }).await.unwrap();
                }
                for customer in 0..4_u32 {
                    app.node().people().erase(&("customer", customer), "on request").await.unwrap();
                }
                for customer in 0..12 {
                    let found =
                        app.ask_all(Find { email: format!("C{customer}@example.com") }).await;
                    let expected = (customer >= 4).then_some(customer);
                    assert_eq!(sorted(found.into_iter().flatten()), expected.as_slice());
                }
            });
    }
}

mod order_history {
    program!("recipes/order-history.md");

    contract! { Api: Place, Cancel, Refund }

    #[test]
    fn the_shard_of_an_order_has_its_timeline_and_the_others_refuse() {
        let program = Program::new::<Api>(PROGRAM, |_| page!("builder-1")).keys(|shards| {
            let shards = shards.key(|cmd: &Place| cmd.order).key(|cmd: &Cancel| cmd.order);
            shards.key(|cmd: &Refund| cmd.order).streams::<Order>().streams::<Payment>()
        });
        program.needs(declarations!(.tag("order", Sharded::ByKey))).check(async |app| {
            for order in 0..12 {
                app.node().send(Place { order }).principal("ann").await.unwrap();
                let cancel = Cancel { order, reason: "sold out".into() };
                app.node().send(cancel).principal("bob").await.unwrap();
            }
            app.pass_seconds(61 * 60).await;

            for order in 0..12_u64 {
                let timeline = |node: &Node| node.events().tag(Tag::new("order", &order));
                let events = timeline(app.node_of(&order)).page(10).await.unwrap().events;
                let [placed, cancelled, refunded] = &events[..] else { panic!("{events:?}") };
                assert!(placed.is::<Placed>() && refunded.is::<Refunded>());
                assert_eq!(cancelled.meta.principal.as_deref(), Some("bob"));
                assert_eq!(refunded.meta.causation, Some(cancelled.meta.message_id));
                let before = app.node_of(&order).state::<Order>(&order).at(At::Version(1)).await;
                assert!(before.unwrap().state.is_open);

                for node in app.nodes_without(&order) {
                    let refusal = timeline(node).page(10).await.unwrap_err();
                    assert_eq!(refusal.code(), catga::FaultCode::WrongShard);
                    let of_operator = node.events().operators_tag(Tag::new("order", &order));
                    assert_eq!(of_operator.page(10).await.unwrap().events, []);
                    let live = timeline(node).live().next().await.unwrap();
                    assert_eq!(live.unwrap_err().code(), catga::FaultCode::WrongShard);
                }
            }
        });
    }
}

mod passwords {
    use catga::axum::http::Request;
    use serde_json::json;
    use tower::ServiceExt;

    program!("recipes/passwords.md");

    contract! { Api: RequestLink, SetPassword, LogIn, LogOut, MailLink, End, AddNote, ListNotes }

    const KEY: &str = "accounts";
    const PASSWORD: &str = "open sesame, said Ali";

    async fn send_mail(to: &str, text: &str) -> Result<(), Fault> {
        println!("{to}: {text}");
        Ok(())
    }

    fn router(node: &Node) -> catga::axum::Router {
        routes().into_router(node.clone()).unwrap()
    }

    /// Signs up and logs in. Returns the cookie of the session.
    async fn session_of(app: &App, email: &str) -> String {
        let link = json!({ "email": email }).to_string();
        assert_eq!(respond(router(app.node()), Request::post("/links"), &link).await.0, 204);
        app.pass_seconds(5).await;
        let [mail] = &printed(email)[..] else { panic!("not one mail") };

        let token = mail.split_once('#').unwrap().1;
        let choice = json!({ "token": token, "password": PASSWORD }).to_string();
        for status in [204, 401] {
            let set = respond(router(app.node()), Request::put("/password"), &choice).await;
            assert_eq!(set.0, status, "{}", set.1);
        }

        let login = json!({ "email": email, "password": PASSWORD }).to_string();
        let request = Request::post("/login").header("content-type", "application/json");
        let response = router(app.node()).oneshot(request.body(login).unwrap()).await.unwrap();
        let line = response.headers()["set-cookie"].to_str().unwrap();
        line.split_once(';').unwrap().0.to_owned()
    }

    #[test]
    fn each_user_logs_in_and_lists_only_the_notes_of_the_own_tenant() {
        let program = Program::new::<Api>(PROGRAM, |_| shop()).keys(|shards| {
            let shards = shards.key(|_: &RequestLink| KEY).key(|_: &SetPassword| KEY);
            let shards = shards.key(|_: &LogIn| KEY).key(|_: &LogOut| KEY).key(|_: &MailLink| KEY);
            let shards = shards.key(|_: &End| KEY).key(|_: &AddNote| KEY);
            shards.key(|_: &ListNotes| KEY).streams::<Note>()
        });
        let declarations = declarations!(
            .aggregate::<Account>(Sharded::At("accounts"))
            .aggregate::<Ticket>(Sharded::At("accounts"))
            .sends::<End>()
            .list(Note::AUTHOR)
        );
        program.needs(declarations).check(async |app| {
            let ann = session_of(app, "ann@example.com").await;
            let bob = session_of(app, "bob@example.com").await;
            let notes = [(ann.as_str(), "buy tea"), (bob.as_str(), "sell cups")];
            for (cookie, text) in notes {
                let request = Request::post("/notes").header("cookie", cookie);
                let note = json!({ "text": text }).to_string();
                let added = respond(router(app.node_of(KEY)), request, &note).await;
                assert_eq!(added.0, 204, "{}", added.1);
            }
            for (cookie, text) in notes {
                let request = Request::get("/notes").header("cookie", cookie);
                let list = respond(router(app.node_of(KEY)), request, "").await;
                assert_eq!(list, (200, json!([text]).to_string()));
            }
            for status in [204, 401] {
                let request = Request::post("/logout").header("cookie", &ann);
                let logout = respond(router(app.node_of(KEY)), request, "{}").await;
                assert_eq!(logout.0, status, "{}", logout.1);
            }
        });
    }
}

mod reports {
    use std::collections::BTreeMap;

    program!("recipes/reports.md");

    contract! { Api: Place, Cancel, Revenue }

    impl Clone for Revenue {
        fn clone(&self) -> Self {
            Self { since: self.since, page: self.page.clone() }
        }
    }

    #[test]
    fn the_days_of_all_shards_add_up() {
        let program = Program::new::<Api>(PROGRAM, |_| page!("builder-1")).keys(|shards| {
            shards.key(|cmd: &Place| cmd.order).key(|cmd: &Cancel| cmd.order).streams::<Order>()
        });
        program.needs(declarations!(.table::<Sales>())).check(async |app| {
            // The second day retries the orders of the first.
            for (day, orders) in [("2030-05-01T23:50:00Z", 0..12), ("2030-05-02T00:01:00Z", 0..20)]
            {
                app.host.set_wall(time(day));
                for order in orders {
                    let place = app.node().send(Place { order, cents: 100 });
                    place.key(format!("order-{order}")).await.unwrap();
                }
            }
            app.node().send(Cancel { order: 2 }).await.unwrap();

            let revenue = Revenue { since: time("2030-05-01T00:00:00Z"), page: Page::default() };
            let mut days = BTreeMap::new();
            for (day, cents) in app.ask_all(revenue).await.into_iter().flat_map(|page| page.items) {
                *days.entry(day).or_insert(0) += cents;
            }
            assert_eq!(days, [("2030-05-01".into(), 1100), ("2030-05-02".into(), 800)].into());
        });
    }
}

mod unique_value {
    program!("recipes/unique-value.md");

    contract! { Api: SetEmail }

    #[test]
    fn an_address_has_one_owner_until_it_is_freed() {
        let declarations = declarations!(
            .aggregate::<User>(Sharded::At("users")).index(EMAILS, Sharded::At("users"))
        );
        Program::new::<Api>(PROGRAM, |_| page!("builder-1"))
            .keys(|shards| shards.key(|_: &SetEmail| "users"))
            .needs(declarations)
            .check(async |app| {
                let set =
                    |user, email: &str| app.node().send(SetEmail { user, email: email.into() });
                assert_eq!(set(0, "ann@example.com").await, Ok(()));
                for user in 1..12 {
                    assert_eq!(set(user, "Ann@example.com").await, Err(Taken.into()));
                }
                assert_eq!(set(0, "new@example.com").await, Ok(()));
                assert_eq!(set(1, "ann@example.com").await, Ok(()));
            });
    }
}

mod webhook {
    program!("recipes/webhook.md");

    contract! { Api: CheckOut, Confirm }

    #[test]
    fn a_webhook_at_any_shard_continues_the_checkout() {
        let (to_bank, requests) = mpsc::channel(1);
        let requests = tokio::sync::Mutex::new(requests);
        let program = Program::new::<Api>(PROGRAM, move |_| {
            let bank = to_bank.clone();
            page!("builder-1")
        });
        let program = program.keys(|shards| {
            shards.key(|_: &CheckOut| "shop").key(|cmd: &Confirm| cmd.payment).streams::<Payment>()
        });
        program.check(async |app| {
            for order in 0..12 {
                let hasty_bank = async {
                    let (payment, answer) = requests.lock().await.recv().await.unwrap();
                    for _repetition in 0..2 {
                        let router = page!("routes-1").into_router(app.node().clone()).unwrap();
                        let request = Request::post(format!("/webhooks/{payment}"));
                        let json = format!(r#"{{"status":"paid","receipt":"r-{order}"}}"#);
                        assert_eq!(respond(router, request, &json).await.0, 204);
                    }
                    answer.send(()).unwrap();
                };
                let checkout = app.node().send(CheckOut {}).key(format!("order-{order}"));
                assert_eq!(tokio::join!(checkout, hasty_bank).0, Ok(format!("r-{order}")));
            }
            assert_eq!(app.recorded::<Confirmed>().await.len(), 12);
        });
    }
}
