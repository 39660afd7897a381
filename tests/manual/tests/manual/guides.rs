//! The programs of `docs/guide`.

mod bridges {
    program!("guide/bridges.md");

    contract! { Api: Place }

    #[test]
    fn a_repeated_message_is_published_as_one_event() {
        let program = Program::new::<Api>(PROGRAM, |shard| {
            let commands = shard.broker.queue("commands");
            let events = shard.broker.topic("events");
            if !shard.is_declared {
                return page!("builder-1");
            }
            // The start refuses the inbox, so it moves to an application in front of the shards.
            let outbox = Outbox::new("orders-out", events).event::<Placed>();
            Catga::builder().service(|_| Orders).publish(outbox)
        });
        let program = program.keys(|shards| shards.key(|cmd: &Place| cmd.order).streams::<Order>());
        program.check(async |app| {
            let commands = app.broker.queue("commands");
            let front = Catga::builder()
                .host(app.host.clone())
                .import(app.shards.import(FRONT).contract::<Api>())
                .take(Inbox::new("orders-in", commands.clone()).command::<Place>());
            let _front = front.start().await.unwrap();
            for order in (0..10).chain(0..10) {
                let mut message = BrokerMessage::default();
                message.id = Some(format!("m-{order}"));
                message.set_json(&Place { order, sku: "tea".into() }).unwrap();
                commands.push(message);
            }
            app.pass_seconds(30).await;

            let events = app.broker.topic("events").messages();
            let orders = events.iter().map(|event| event.json::<Placed>().unwrap().order);
            assert_eq!(sorted(orders), sorted(0..10));
        });
    }
}

mod history {
    program!("guide/history.md");

    contract! { Api: Deposit }

    #[test]
    fn the_shard_of_an_account_has_its_history_and_the_others_refuse() {
        Program::new::<Api>(PROGRAM, |_| page!("builder-1"))
            .keys(|shards| shards.key(|cmd: &Deposit| cmd.account.clone()).streams::<Account>())
            .check(async |app| {
                for account in ["ann", "bob", "eve", "joe"] {
                    for cents in [5, 20, 100] {
                        let deposit = app.node().send(Deposit { account: account.into(), cents });
                        deposit.correlation("import-7").await.unwrap();
                    }
                    let newest = |node: &Node| node.events().stream::<Account>(account).backwards();
                    let page = newest(app.node_of(account)).page(2).await.unwrap();
                    assert_eq!(page.events[0].meta.version, 3);
                    assert_eq!(page.events[0].meta.correlation.as_deref(), Some("import-7"));
                    let past =
                        app.node_of(account).state::<Account>(account).at(At::Version(2)).await;
                    assert_eq!(past.unwrap().state.cents, 25);

                    for node in app.nodes_without(account) {
                        let refusal = newest(node).page(2).await.unwrap_err();
                        assert_eq!(refusal.code(), catga::FaultCode::WrongShard);
                        assert!(node.state::<Account>(account).at(At::Latest).await.is_err());
                    }
                }
            });
    }
}

mod leases {
    program!("guide/leases.md#a-task-on-one-node");

    contract! { Api: RecordRate }

    #[test]
    fn one_rate_is_recorded_each_minute() {
        Program::new::<Api>(PROGRAM, |_| page!("builder-1"))
            .keys(|shards| shards.key(|_: &RecordRate| "EUR").streams::<Rate>())
            .needs(declarations!(.singleton("rates", Sharded::At("EUR"))))
            .check(async |app| {
                app.pass_seconds(150).await;
                assert_eq!(app.recorded::<RateRecorded>().await.len(), 3);
            });
    }
}

mod microservices {
    program!("guide/microservices.md");

    contract! { OrdersApi: PlaceOrder }

    fn payments(count: usize) -> Shards {
        let shards = Shards::hashed("payments", count).streams::<PaymentStream>();
        shards.key(|cmd: &Charge| cmd.order).key(|cmd: &Refund| cmd.order)
    }

    #[test]
    fn shards_of_orders_call_shards_of_payments() {
        let program = Program::new::<OrdersApi>(PROGRAM, |shard| {
            let payments = payments(shard.list.applications().len());
            let import = Import::sharded(payments, |_| shard.calls.clone());
            let import = import.contract::<PaymentsApi>().events::<(Charged,)>();
            page!("builder-2")
        });
        program.keys(|shards| shards.key(|cmd: &PlaceOrder| cmd.order)).check(async |app| {
            let payments = payments(app.count());
            let mut nodes = Vec::new();
            for (number, name) in payments.applications().iter().enumerate() {
                let calls = app.shards.calls_of(name);
                let import = Import::sharded(payments.clone(), |_| calls.clone());
                let export = Export::new().contract::<PaymentsApi>().events::<(Charged,)>();
                let export = export.trusted_shards(&payments).trusted_shards(&app.list).over(calls);
                let builder = page!("builder-1").shard(number, import.contract::<PaymentsApi>());
                nodes.push(builder.host(app.host.clone()).start().await.unwrap());
            }
            app.pass_seconds(30).await;
            for order in 0..12 {
                assert_eq!(app.node().send(PlaceOrder { order }).await, Ok(500));
            }
        });
    }
}

mod modules {
    use self::inventory::GetStock;

    program!("guide/modules.md");

    contract! { Api: GetStock }

    #[test]
    fn a_module_answers_at_each_shard() {
        Program::new::<Api>(PROGRAM, |_| page!("builder-1"))
            .keys(|shards| shards.key(|query: &GetStock| query.sku.clone()))
            .check(async |app| {
                for node in app.nodes() {
                    assert_eq!(node.ask(GetStock { sku: "tea".into() }).await, Ok(0));
                }
            });
    }
}

mod tenants {
    use catga::axum::http::Request;
    use catga::axum::http::request::{Builder, Parts};
    use catga::http::{AuthenticationError, Principal};

    program!("guide/tenants.md");

    contract! { Api: SignUp, Issue, Pay, ListDue, Report, Close, Discard }

    /// Believes a header, in place of the API keys of the page.
    async fn log_in(request: &Parts) -> Result<Option<Principal>, AuthenticationError> {
        let caller = request.headers.get("x-test-caller").and_then(|value| value.to_str().ok());
        Ok(caller.map(|caller| match caller {
            "bank" => Principal::new("bank").with_grants(["payments:confirm"]),
            tenant => Principal::new("clerk").with_tenant(tenant),
        }))
    }

    fn keys(shards: Shards) -> Shards {
        shards
            .key(|cmd: &SignUp| cmd.email.clone())
            .key(|cmd: &Issue| cmd.tenant.clone())
            .key(|cmd: &Pay| cmd.company.clone())
            .key(|query: &ListDue| query.tenant.clone())
            .key(|cmd: &Report| cmd.tenant.clone())
            .key(|cmd: &Close| cmd.tenant.clone())
            .key(|cmd: &Discard| cmd.tenant.clone())
            .streams::<Company>()
    }

    #[test]
    fn each_tenant_has_its_own_invoices_until_it_is_deleted() {
        let builder = |_: &Shard| page!("builder-1").personal_data(shared_root_keys());
        let declarations = declarations!(
            .aggregate::<Invoice>(Sharded::ByFirstPart).list(Invoice::TENANT_AND_NUMBER)
            .list(Company::TENANT).local::<ReportAll>()
        );
        Program::new::<Api>(PROGRAM, builder).keys(keys).needs(declarations).check(async |app| {
            let call = async |request: Builder, json: &str| {
                let router = routes(log_in).into_router(app.node().clone()).unwrap();
                let (status, body) = respond(router, request, json).await;
                assert!(status < 300, "{status}: {body}");
                body
            };
            let mut tenants = Vec::new();
            for company in 1..7 {
                let json = format!(r#"{{"email":"c{company}@example.com"}}"#);
                let tenant = call(Request::post("/companies"), &json).await.replace('"', "");
                // Each tenant uses the same keys and numbers, and retries its first invoice.
                for number in [1, 2, 1] {
                    let request = Request::post("/invoices").header("idempotency-key", number);
                    let json = format!(r#"{{"number":{number},"cents":{company}}}"#);
                    call(request.header("x-test-caller", &tenant), &json).await;
                }
                let json = format!(r#"{{"company":"{tenant}","number":1}}"#);
                call(Request::post("/payments").header("x-test-caller", "bank"), &json).await;
                tenants.push(tenant);
            }

            for node in app.nodes() {
                delete_tenant(node, &tenants[0]).await.unwrap();
            }
            for (company, tenant) in (1..).zip(&tenants) {
                let due = call(Request::get("/invoices").header("x-test-caller", tenant), "").await;
                assert_eq!(due, if company == 1 { "[]".into() } else { format!("[0,{company}]") });
            }
            app.pass_seconds(10 * 60).await;
            let reports = tenants[1..].iter().map(|tenant| format!("invoices of {tenant}: 2"));
            assert_eq!(printed("invoices of"), sorted(reports));
        });
    }
}

mod personal_data {
    program!("guide/personal-data.md");

    contract! { Api: PlaceOrder }

    #[test]
    fn one_erasure_covers_all_orders_of_a_customer() {
        Program::new::<Api>(PROGRAM, |_| page!("builder-1").personal_data(shared_root_keys()))
            .keys(|shards| shards.key(|cmd: &PlaceOrder| cmd.order).streams::<Order>())
            .check(async |app| {
                let mut buyers = Vec::new();
                for order in 0..12 {
                    let place = PlaceOrder { order, customer: 17, name: "Ann".into() };
                    let buyer = app.node().send(place).await.unwrap().buyer;
                    let name = app.node().people().decrypt(&buyer).await.unwrap();
                    assert_eq!(name.as_deref(), Some("Ann"));
                    buyers.push(buyer);
                }
                app.pass_seconds(5).await;
                assert_eq!(printed(""), ["to Ann"; 12]);

                app.node().people().erase(&("customer", 17), "letter of 3 May").await.unwrap();
                for buyer in &buyers {
                    assert_eq!(app.node().people().decrypt(buyer).await.unwrap(), None);
                }
            });
    }
}

mod projections {
    program!("guide/read-models.md#projections");

    contract! { Api: Take, Total }

    impl Clone for Total {
        fn clone(&self) -> Self {
            Self {}
        }
    }

    #[test]
    fn the_totals_add_up() {
        Program::new::<Api>(PROGRAM, |_| page!("builder-1"))
            .keys(|shards| shards.key(|cmd: &Take| cmd.sku.clone()).streams::<Stock>())
            .needs(declarations!(.projection::<Sales>()))
            .check(async |app| {
                for sku in 0..12 {
                    app.node().send(Take { sku: sku.to_string(), pieces: 3 }).await.unwrap();
                }
                assert_eq!(app.ask_all(Total {}).await.iter().sum::<u64>(), 36);
            });
    }
}

mod subscribers {
    program!("guide/subscribers.md");

    contract! { Api: Place }

    #[derive(Command, Serialize, Deserialize)]
    #[command(name = "order.place")]
    struct Place {
        id: u64,
    }

    struct Shop;

    #[service]
    impl Shop {
        async fn place(&self, cmd: Place, tx: &mut Tx) -> Answer<()> {
            tx.append(Placed { id: cmd.id });
            Ok(())
        }
    }

    #[test]
    fn each_event_is_delivered_once_under_a_key_of_its_own() {
        Program::new::<Api>(PROGRAM, |_| page!("builder-1").service(|_| Shop))
            .keys(|shards| shards.key(|cmd: &Place| cmd.id).streams::<Order>())
            .check(async |app| {
                for id in 0..12 {
                    app.node().send(Place { id }).await.unwrap();
                }
                app.pass_seconds(5).await;
                let lines = printed("mail");
                let mut keys = sorted(lines.iter().map(|line| line.split_once(", ").unwrap().1));
                keys.dedup();
                assert_eq!((lines.len(), keys.len()), (12, 12));
            });
    }
}

mod reading {
    program!("guide/reading.md#my-open-orders");

    contract! { Api: Place, Cancel, ListOpen }

    #[test]
    fn the_pages_of_a_customer_go_on_at_any_shard() {
        let program = Program::new::<Api>(PROGRAM, |_| shop()).keys(|shards| {
            let shards = shards.key(|cmd: &Place| cmd.customer.clone()).key(|cmd: &Cancel| cmd.id);
            shards.key(|query: &ListOpen| query.customer.clone()).streams::<Order>()
        });
        program.needs(declarations!(.list(Order::OPEN_CUSTOMER))).check(async |app| {
            for customer in ["ann", "bob", "eve", "joe"] {
                for number in 1..=6 {
                    let place = Place { customer: customer.into(), item: format!("cup {number}") };
                    app.node().send(place).await.unwrap();
                }
                let list = async |after| {
                    let page = Page { after, limit: 5 };
                    app.node().ask(ListOpen { customer: customer.into(), page }).await.unwrap()
                };
                let first = list(None).await;
                let cancel = Cancel { customer: customer.into(), id: first.items[0].id };
                app.node().send(cancel).await.unwrap();
                assert_eq!(list(first.next).await.items[0].item, "cup 1");
                assert_eq!(list(None).await.items[0].item, "cup 5");
            }
        });
    }
}

mod filters {
    program!("guide/reading.md#filters-a-search-and-a-total");

    contract! { Api: Browse }

    #[test]
    fn the_totals_of_all_shards_add_up() {
        let declared = declarations!(
            .list(Invoice::CUSTOMER).list(Invoice::PAID).list(Invoice::CENTS).list(Invoice::TEXT)
        );
        Program::new::<Api>(PROGRAM, |_| page!("builder-1"))
            .keys(|shards| shards.streams::<Invoice>())
            .needs(declared)
            .check(async |app| {
                for number in 0..12_u64 {
                    let note = if number < 8 { "Green tea" } else { "Coffee" }.to_owned();
                    let issued = Issued { number, customer: "ann".into(), cents: 500, note };
                    app.node_of(&number).publish(issued).await.unwrap();
                }
                let screens =
                    app.ask_all(Browse { search: "tea".into(), ..Browse::default() }).await;
                assert_eq!(screens.iter().map(|screen| screen.count).sum::<u64>(), 8);
                assert_eq!(screens.iter().map(|screen| screen.cents).sum::<u64>(), 4000);
            });
    }
}

mod deciding_by_a_list {
    program!("guide/reading.md#deciding-by-a-list");

    contract! { Api: Borrow }

    #[test]
    fn three_of_four_concurrent_loans_succeed() {
        Program::new::<Api>(PROGRAM, |_| page!("builder-1"))
            .keys(|shards| shards.key(|cmd: &Borrow| cmd.member.clone()).streams::<Loan>())
            .needs(declarations!(.list(Loan::MEMBER).tag("member", Sharded::ByKey)))
            .check(async |app| {
                for member in ["ann", "bob", "eve", "joe"] {
                    let borrow =
                        async || app.node().send(Borrow { member: member.into() }).await.unwrap();
                    let answers: [bool; 4] =
                        tokio::join!(borrow(), borrow(), borrow(), borrow()).into();
                    assert_eq!(sorted(answers), [false, true, true, true]);
                }
            });
    }
}

mod resilience {
    program!("guide/resilience.md");

    contract! { Api: Place }

    #[derive(Command, Serialize, Deserialize)]
    #[command(name = "order.place")]
    struct Place {
        order: String,
    }

    struct Shop;

    #[service]
    impl Shop {
        async fn place(&self, cmd: Place, tx: &mut Tx) -> Answer<()> {
            tx.append(OrderPlaced { order: cmd.order, cents: 500 });
            Ok(())
        }
    }

    impl BankClient {
        async fn charge(&self, key: String, _cents: u64) -> Result<(), BankError> {
            println!("{key}");
            Ok(())
        }
    }

    #[test]
    fn each_order_is_charged_once_under_a_key_of_its_own() {
        Program::new::<Api>(PROGRAM, |_| page!("builder-1").service(|_| Shop))
            .keys(|shards| shards.key(|cmd: &Place| cmd.order.clone()).streams::<Order>())
            .check(async |app| {
                for order in 0..12 {
                    app.node().send(Place { order: order.to_string() }).await.unwrap();
                }
                app.pass_seconds(5).await;
                let mut keys = printed("");
                assert_eq!(keys.len(), 12);
                keys.dedup();
                assert_eq!(keys.len(), 12);
            });
    }
}

mod retention {
    program!("guide/retention.md#ending-a-stream");

    contract! { Api: Expire }

    #[test]
    fn a_cart_ends_once() {
        Program::new::<Api>(PROGRAM, |_| Catga::builder().service(|_| Carts))
            .keys(|shards| shards.key(|cmd: &Expire| cmd.cart).streams::<Cart>())
            .check(async |app| {
                for cart in 0..12_u64 {
                    app.node_of(&cart).append([Filled { cart }]).await.unwrap();
                    assert_eq!(app.node().send(Expire { cart }).await, Ok(()));
                    let again = app.node().send(Expire { cart }).await.unwrap_err();
                    assert_eq!(again.into_fault().code(), FaultCode::StreamEnded);
                }
            });
    }
}

mod failed_deliveries {
    program!("guide/retries.md");

    contract! { Api: Issue, MarkUndeliverable }

    #[derive(Command, Serialize, Deserialize)]
    #[command(name = "invoice.issue")]
    struct Issue {
        invoice: u64,
    }

    struct Invoices;

    #[service]
    impl Invoices {
        async fn issue(&self, cmd: Issue, tx: &mut Tx) -> Answer<()> {
            tx.append(Issued { invoice: cmd.invoice });
            Ok(())
        }
    }

    async fn send_mail(invoice: u64) -> Result<(), std::io::Error> {
        if invoice < 6 { Err(std::io::Error::other("no such mailbox")) } else { Ok(()) }
    }

    #[test]
    fn each_failed_mail_marks_its_invoice() {
        Program::new::<Api>(PROGRAM, |_| {
            Catga::builder().service(|_| Billing).service(|_| Invoices)
        })
        .keys(|shards| {
            shards
                .key(|cmd: &Issue| cmd.invoice)
                .key(|cmd: &MarkUndeliverable| cmd.invoice)
                .streams::<Invoice>()
        })
        .check(async |app| {
            for invoice in 0..12 {
                app.node().send(Issue { invoice }).await.unwrap();
            }
            app.pass_seconds(120).await;
            let marked = app.recorded::<Undeliverable>().await;
            assert_eq!(sorted(marked.iter().map(|event| event.invoice)), sorted(0..6));
        });
    }
}

mod failed_sends {
    program!("guide/retries.md#reacting-to-the-last-failure");

    contract! { Api: Issue, Charge, MarkUnpaid }

    struct Acquirer;

    #[service]
    impl Acquirer {
        async fn charge(&self, cmd: Charge) -> Answer<()> {
            if cmd.invoice < 6 { Err(Fault::invalid("no such card").into()) } else { Ok(()) }
        }
    }

    #[test]
    fn each_failed_charge_marks_its_invoice() {
        let builder = |_: &Shard| Catga::builder().service(|_| Billing).service(|_| Acquirer);
        let program = Program::new::<Api>(PROGRAM, builder).keys(|shards| {
            let shards = shards.key(|cmd: &Issue| cmd.invoice).key(|cmd: &Charge| cmd.invoice);
            shards.key(|cmd: &MarkUnpaid| cmd.invoice).streams::<Invoice>()
        });
        program.check(async |app| {
            for invoice in 0..12 {
                app.node().send(Issue { invoice }).await.unwrap();
            }
            app.pass_seconds(120).await;
            let marked = app.recorded::<Unpaid>().await;
            assert_eq!(sorted(marked.iter().map(|event| event.invoice)), sorted(0..6));
        });
    }
}

mod sagas {
    program!("guide/sagas.md");

    contract! { Api: Book, Take, Refund }

    #[test]
    fn the_second_booking_of_a_seat_is_refunded() {
        let program = Program::new::<Api>(PROGRAM, |_| page!("builder-1")).keys(|shards| {
            let shards = shards.key(|cmd: &Book| cmd.seat).key(|cmd: &Take| cmd.seat);
            shards.key(|cmd: &Refund| cmd.payment).streams::<Seat>()
        });
        program.check(async |app| {
            for seat in 0..12_u32 {
                let book = |who| app.node().send(Book { seat }).key(format!("{who}-{seat}"));
                let receipt = book("ann").await.unwrap();
                assert_eq!(book("ann").await, Ok(receipt));
                assert_eq!(book("bob").await, Err(BookingError::Taken.into()));
                let saga = app.node_of(&seat).saga::<Book>(&format!("ann-{seat}"));
                assert_eq!(saga.status().await.unwrap().steps.len(), 3);
            }
            assert_eq!(printed("refunding").len(), 12);
        });
    }
}

mod jobs {
    program!("guide/jobs.md");

    contract! { Api: Issue, Pay, Remind }

    #[test]
    fn unpaid_invoices_get_one_reminder_and_each_shard_closes_its_books() {
        let program = Program::new::<Api>(PROGRAM, |_| page!("builder-1")).keys(|shards| {
            let shards = shards.key(|cmd: &Issue| cmd.invoice).key(|cmd: &Pay| cmd.invoice);
            shards.key(|cmd: &Remind| cmd.invoice)
        });
        program.needs(declarations!(.sends::<Remind>().local::<CloseBooks>())).check(async |app| {
            for invoice in 0..12 {
                app.node().send(Issue { invoice }).await.unwrap();
            }
            for invoice in 5..12 {
                app.node().send(Pay { invoice }).await.unwrap();
            }
            // Two weeks of idle calls between the shards would take minutes.
            for invoice in 0..12_u64 {
                let name = format!("remind/{invoice}");
                let hastened = app.node_of(&invoice).sends().run_now(&name, None).await;
                assert_eq!(hastened.is_ok(), invoice < 5);
            }
            app.pass_seconds(5).await;
            let reminders = (0..5).map(|invoice| format!("please pay {invoice}"));
            assert_eq!(printed("please pay"), sorted(reminders));

            app.pass_seconds(10 * 60).await;
            assert_eq!(printed("closing the books").len(), app.count());
        });
    }
}

mod schedule_for_each_subscription {
    program!("guide/jobs.md#a-monthly-job-for-each-customer");

    contract! { Api: Subscribe, Renew, Cancel }

    #[test]
    fn each_subscription_renews_until_it_is_cancelled() {
        let builder = |_: &Shard| Catga::builder().service(|_| Subscriptions);
        let program = Program::new::<Api>(PROGRAM, builder).keys(|shards| {
            let shards = shards.key(|cmd: &Subscribe| cmd.id).key(|cmd: &Cancel| cmd.id);
            shards.key(|cmd: &Renew| cmd.id).streams::<Subscription>()
        });
        program.needs(declarations!(.sends::<Renew>())).check(async |app| {
            let first = app.host.wall() + std::time::Duration::from_secs(10);
            for id in 0..12 {
                app.node().send(Subscribe { id, first }).await.unwrap();
            }
            for id in 5..12 {
                app.node().send(Cancel { id }).await.unwrap();
            }
            app.pass_seconds(15).await;
            let renewed = app.recorded::<Renewed>().await;
            let renewed = sorted(renewed.iter().map(|event| (event.id, event.from)));
            assert_eq!(renewed, Vec::from_iter((0..5).map(|id| (id, first))));
        });
    }
}

mod status_of_a_send {
    program!("guide/jobs.md#showing-a-jobs-progress");

    contract! { Api: OrderExport, Export, ExportLink }

    async fn write_page(_export: Uuid, _page: u64) {}

    /// Takes the place of the route, which a shard refuses.
    #[derive(Query, Serialize, Deserialize)]
    #[query(name = "export.link", reply = Option<String>)]
    struct ExportLink {
        year: u64,
        id: Uuid,
    }

    struct Links(catga::NodeHandle);

    #[service]
    impl Links {
        async fn link(&self, query: ExportLink) -> Answer<Option<String>> {
            match self.0.get()?.sends().state::<Export>(&("export", query.id)).await? {
                Some(catga::SendState::Done(link)) => Ok(Some(link)),
                _ => Ok(None),
            }
        }
    }

    #[test]
    fn each_shard_gives_the_link_of_an_export() {
        let builder = |_: &Shard| page!("builder-1").service(|wiring| Links(wiring.node_handle()));
        let program = Program::new::<Api>(PROGRAM, builder).keys(|shards| {
            let shards = shards.key(|cmd: &OrderExport| cmd.year).key(|cmd: &Export| cmd.id);
            shards.key(|query: &ExportLink| query.year)
        });
        program.needs(declarations!(.sends::<Export>())).check(async |app| {
            for year in 0..12 {
                let id = app.node().send(OrderExport { year }).await.unwrap();
                app.pass_seconds(2).await;
                let link = app.node().ask(ExportLink { year, id }).await;
                assert_eq!(link, Ok(Some(format!("/files/{id}"))));
            }
        });
    }
}

mod services_and_events {
    program!("guide/services-and-events.md");

    contract! { Api: Place, Cancel }

    #[test]
    fn an_order_with_a_new_id_is_found_again() {
        let program = Program::new::<Api>(PROGRAM, |_| page!("builder-1")).keys(|shards| {
            let shards = shards.key(|cmd: &Place| cmd.sku.clone());
            shards.key(|cmd: &Cancel| cmd.order).streams::<Order>()
        });
        program.check(async |app| {
            for number in 0..12 {
                let place = || Place { sku: format!("tea-{number}"), quantity: 1 };
                let key = format!("o-{number}");
                let order = app.node().send(place()).key(key.clone()).await.unwrap();
                assert_eq!(app.node().send(place()).key(key).await.unwrap(), order);
                let cancel = || app.node().send(Cancel { order: order.id });
                assert!(!cancel().await.unwrap().is_open);
                assert_eq!(cancel().await, Err(Rejection::Cancelled.into()));
            }
        });
    }
}

mod shards {
    program!("guide/shards.md");

    #[test]
    fn transfers_lose_no_cent() {
        Program::new::<AccountsApi>(PROGRAM, |_| page!("builder-1"))
            .list(|count| page!("shards-1"))
            .check(async |app| {
                for from in 1..12 {
                    assert_eq!(app.node().send(Transfer { from, to: 0, cents: 500 }).await, Ok(()));
                }
                let account = app.node_of(&0_u64).states::<Account>().get(&0_u64).await.unwrap();
                assert_eq!(account.unwrap().cents, 5500);
                let booked = app.recorded::<Booked>().await;
                assert_eq!(booked.iter().map(|event| event.cents).sum::<i64>(), 0);
            });
    }
}

mod unique_over_all_shards {
    program!("guide/shards.md#a-value-that-is-unique-over-all-shards");

    contract! { Api: SignUp, Claim, Release, Register }

    #[test]
    fn one_of_four_concurrent_users_gets_an_address() {
        Program::new::<Api>(PROGRAM, |_| Catga::builder().index(EMAILS).service(|_| Users))
            .list(|count| page!("shards-1"))
            .check(async |app| {
                for (first, name) in [(0, "Ann"), (4, "Bob"), (8, "Eve")] {
                    let email = format!("{name}@example.com");
                    let sign_up = async |user| match app
                        .node()
                        .send(SignUp { user, email: email.clone() })
                        .await
                    {
                        Ok(()) => Some(user),
                        Err(Failure::Domain(Taken)) => None,
                        Err(failure) => panic!("{failure}"),
                    };
                    let answers: [_; 4] = tokio::join!(
                        sign_up(first),
                        sign_up(first + 1),
                        sign_up(first + 2),
                        sign_up(first + 3)
                    )
                    .into();
                    let [None, None, None, Some(user)] = sorted(answers)[..] else {
                        panic!("{answers:?}")
                    };

                    // The rejection of a second sign-up leaves the address with its user.
                    assert_eq!(sign_up(user).await, None);
                    assert_eq!(sign_up(first + 100).await, None);

                    // A second address of that user is rejected after its claim, and is free again.
                    let second = |user| SignUp { user, email: format!("{name}@example.org") };
                    let rejected = app.node().send(second(user)).await;
                    assert!(matches!(rejected, Err(Failure::Domain(Taken))), "{rejected:?}");
                    app.node().send(second(first + 100)).await.unwrap();
                }
            });
    }
}

mod testing {
    program!("guide/testing.md#without-a-node-given-when-then");

    contract! { Api: Withdraw }

    #[test]
    fn no_account_is_overdrawn() {
        Program::new::<Api>(PROGRAM, |_| Catga::builder().service(|_| Bank))
            .keys(|shards| shards.key(|cmd: &Withdraw| cmd.account.clone()).streams::<Account>())
            .check(async |app| {
                let opened = Opened { account: "ann".into(), cents: 100 };
                app.node_of("ann").append([opened]).await.unwrap();
                for left in [70, 40, 10] {
                    assert_eq!(app.node().send(withdraw(30)).await, Ok(left));
                }
                assert_eq!(
                    app.node().send(withdraw(30)).await,
                    Err(Rejection::TooLittle(10).into())
                );
            });
    }
}
