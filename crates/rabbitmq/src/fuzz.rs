use crate::RabbitMq;
use crate::publisher::size_limit;

#[test]
fn texts_are_parsed_and_no_password_is_shown() {
    catga_fuzz::target!(5_000, 128, |input: &[u8]| {
        let text = String::from_utf8_lossy(input);
        let server = RabbitMq::new(format!("amqp://ann:hunter2@{text}"));
        let shown = format!("{server} {:?}", server.check("orders"));
        assert!(text.contains("hunter2") || !shown.contains("hunter2"), "{shown}");
        let _ = (RabbitMq::new(&text).check(&text), size_limit(&text));
    });
}
