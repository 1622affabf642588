use super::*;
use dns_wire::base::{Message, MessageBuilder};
use dns_wire::rdata::tsig::Time48;

const KEY: &str = "# for ACME\nkey \"Acme\" {\n\talgorithm hmac-sha256;\n\tsecret \"c2VzYW1l\";\n};\n";

#[test]
fn a_name_is_given_to_one_namespace_and_a_wildcard_has_one_label() {
    let names = ["*.a.test=shop", "b.test=bank"].map(|text| text.parse().unwrap());
    let dns = Dns::by_program("true".into(), names.to_vec(), Duration::ZERO);
    for (namespace, name) in [("shop", "*.a.test"), ("shop", "x.a.test"), ("bank", "b.test")] {
        assert!(dns.allows(namespace, name), "{namespace} {name}");
    }
    for name in ["a.test", "*.x.a.test", "y.x.a.test", "xa.test", "*.test", "b.test"] {
        assert!(!dns.allows("shop", name), "{name}");
    }
    assert!(!dns.allows("bank", "*.b.test") && !dns.allows("bank", "x.a.test"));
    for text in ["a.test", "a.test=", "=shop", "*=shop", "*.test=shop", "A.test=shop", "a.*.test=shop", "a.test=*"] {
        assert!(text.parse::<DnsName>().is_err(), "{text}");
    }
}

#[test]
fn a_key_is_read_in_the_format_of_bind_and_never_shown() {
    let key: TsigKey = KEY.parse().unwrap();
    assert_eq!("key acme. { secret \"c2VzYW1l\"; algorithm HMAC-SHA256; };".parse::<TsigKey>().unwrap(), key);
    assert!(!format!("{key:?}").contains("secret"), "{key:?}");
    for (text, error) in [
        ("c2VzYW1l".to_owned(), InvalidTsigKey::Syntax),
        (KEY.repeat(2), InvalidTsigKey::Syntax),
        (KEY.replace("sha256", "md5"), InvalidTsigKey::Algorithm),
        (KEY.replace("c2VzYW1l", "%"), InvalidTsigKey::Secret),
    ] {
        assert_eq!(text.parse::<TsigKey>(), Err(error), "{text}");
    }
}

#[test]
fn a_response_without_the_right_signature_is_refused() {
    let key: TsigKey = KEY.parse().unwrap();
    let mut request = MessageBuilder::new_vec().additional();
    let unsigned = request.as_slice().to_vec();
    let mac = key.sign(&mut request, Time48::from_u64(1));
    for response in [unsigned, request.finish()] {
        let result = key.verify(&Message::from_octets(response).unwrap(), &mac);
        assert!(matches!(result, Err(DnsError::Unsigned)), "{result:?}");
    }
}

#[tokio::test]
async fn the_failure_of_a_program_is_reported() {
    let record = TxtRecord::new("*.a.test", "value".into());
    assert_eq!(record.name, "_acme-challenge.a.test.");
    for (program, expected) in [("false", "command failed with exit status: 1"), ("./absent", "failed to run")] {
        let error = Dns::by_program(program.into(), Vec::new(), Duration::ZERO).add(&record).await.unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}
