//! The host name of this machine for others.

use std::fs;

const HOSTS: &str = "/etc/hosts";

/// The host name, with its domain if the hosts file has one. In Kubernetes, other pods can resolve only the name with
/// domain.
pub(super) fn name() -> String {
    let short = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let hosts = fs::read(HOSTS).unwrap_or_default();
    qualified(&short, &String::from_utf8_lossy(&hosts)).unwrap_or(short)
}

/// Finds `short` with a domain in the first line of the hosts file that lists `short`.
fn qualified(short: &str, hosts: &str) -> Option<String> {
    let names = |line: &str| -> Vec<String> {
        let entry = line.split('#').next().unwrap_or_default();
        entry.split_whitespace().skip(1).map(str::to_owned).collect()
    };
    let with_domain = |name: &String| {
        let domain = name.get(short.len()..).and_then(|rest| rest.strip_prefix('.'));
        domain.is_some_and(|domain| !domain.is_empty()) && name[..short.len()].eq_ignore_ascii_case(short)
    };
    let is_listed = |names: &Vec<String>| names.iter().any(|name| name.eq_ignore_ascii_case(short));
    let listed = hosts.lines().map(names).find(is_listed)?;
    listed.into_iter().find(with_domain)
}

#[cfg(test)]
mod tests {
    use super::qualified;

    #[test]
    fn the_hosts_file_supplies_the_domain() {
        let pod = "# Kubernetes-managed hosts file.\n127.0.0.1\tlocalhost\n10.1.2.3\tkafka-0.kafka.shop.svc\tkafka-0\n";
        let cases = [
            (pod, "kafka-0", Some("kafka-0.kafka.shop.svc")),
            (pod, "kafka-1", None),
            ("127.0.0.1 localhost\n127.0.1.1 box.example.com box # mine", "box", Some("box.example.com")),
            ("127.0.1.1 box box.example.com", "BOX", Some("box.example.com")),
            ("127.0.0.1 localhost box", "box", None),
            ("127.0.0.1 localhost.localdomain localhost box", "box", None),
            ("#10.1.2.3 box.example.com box", "box", None),
            ("10.1.2.3 boxes.example.com box. box", "box", None),
            ("", "box", None),
        ];
        for (hosts, short, expected) in cases {
            assert_eq!(qualified(short, hosts).as_deref(), expected, "{hosts}");
        }
    }
}
