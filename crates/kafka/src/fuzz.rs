use crate::Kafka;

#[test]
fn brokers_are_read_as_they_are_shown() {
    catga_fuzz::target!(5_000, 64, |input: &[u8]| {
        let kafka = Kafka::new(String::from_utf8_lossy(input));
        let shown = kafka.to_string();
        assert!(!shown.contains('@'), "{shown}");
        if kafka.builder().is_ok() {
            assert_eq!(Kafka::new(&shown).to_string(), shown);
        }
    });
}
