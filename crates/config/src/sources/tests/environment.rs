use crate::sources::from_environment;

#[test]
fn escapes_apply_unless_the_value_would_be_invalid() {
    let jaas = |password: &str| format!("a.PlainLoginModule required username=\"al\" password={password};");
    let cases: [(&str, &str, &str); 7] = [
        // As for Kafka's images.
        ("KAFKA_SSL_KEYSTORE_KEY", r"-----BEGIN X-----\nMIIE", "-----BEGIN X-----\nMIIE"),
        ("KAFKA_SSL_KEY_PASSWORD", r"x\\new", r"x\new"),
        ("KAFKA_SASL_JAAS_CONFIG", &jaas(r#"\"a\""#), &jaas(r#""a""#)),
        // As in earlier releases.
        ("KAFKA_SSL_KEY_PASSWORD", r"x\new\", r"x\new\"),
        ("KAFKA_LOG_DIRS", r"C:\temp\logs", r"C:\temp\logs"),
        ("KAFKA_SASL_JAAS_CONFIG", &jaas(r#""a\"b""#), &jaas(r#""a\"b""#)),
        ("KAFKA_SSL_PRINCIPAL_MAPPING_RULES", r"RULE:^CN=(\w+)\.x$/$1/", r"RULE:^CN=(\w+)\.x$/$1/"),
    ];
    for (name, text, expected) in cases {
        let settings = from_environment(&[(name.to_owned(), text.to_owned())]).unwrap();
        assert_eq!(settings[0].value, expected, "{name}={text}");
    }
}
