//! The samples of the manual that use the image.

use super::{Container, IMAGE, Project, debian_system, images, make_system_image};
use crate::support::docker::{compose_command, ok};
use crate::support::kdc::{Kdc, SERVICE};
use crate::support::port::Port;
use crate::support::process::{run, run_long};
use crate::support::python::python;
use crate::support::sample::blocks;
use std::fs;
use std::process::Command;

const KAFKA_IMAGES: &str = include_str!("../../docs/migrate/kafka-images.md");

#[test]
#[ignore = "slow, needs Docker"]
fn the_compose_file_starts_a_node() {
    let command = compose_command();
    images();
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = blocks(KAFKA_IMAGES, "yaml")[0].replace("image: drave", "image: ${IMAGE}");
    fs::write(&file, text.replace(":9092:", ":${PORT}:")).unwrap();
    let project = Project { command, file: file.path().display().to_string(), port: Port::reserve() };
    project.run(&["up", "--detach"]).ok();
    project
        .run(&["exec", "-T", "kafka", "sh", "-ec", "drave ready --wait 2m; drave topic create orders"])
        .ok();
    assert_eq!(project.produce(), 0);
}

#[test]
#[ignore = "slow, needs Docker, Python clients"]
fn the_python_program_prints_the_address_of_its_container() {
    images();
    let image = format!("{IMAGE}-page:8.1.0");
    ok("docker", &["tag", IMAGE, &image]);
    // The block is part of a list item.
    let lines = blocks(KAFKA_IMAGES, "python")[0].lines().map(|line| line.strip_prefix("  ").unwrap_or(line));
    let program = Vec::from_iter(lines).join("\n").replace("drave:8.1.0", &image);
    // The clean-up container of Testcontainers would have to be pulled.
    let said =
        run_long(Command::new(python()).env("TESTCONTAINERS_RYUK_DISABLED", "true"), program.as_bytes());
    ok("docker", &["rmi", &image]);
    assert!(said.ok().trim().rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok()));
}

/// Builds the Dockerfile of the page, from a Debian system that already has the library.
fn make_kerberos_image() -> String {
    images();
    let (folder, base, image) =
        (tempfile::tempdir().unwrap(), format!("{IMAGE}-krb5"), format!("{IMAGE}-kerberos"));
    make_system_image(&debian_system(folder.path(), "libgssapi-krb5-2"), &base);
    let file = blocks(include_str!("../../docs/operate/kerberos.md"), "dockerfile")[0]
        .replace("debian:bookworm-slim", &base)
        .replace("apt-get update && ", "")
        .replace("FROM drave\n", &format!("FROM {IMAGE}\n"));
    run_long(Command::new("docker").args(["build", "--tag", &image, "-"]), file.as_bytes()).ok();
    image
}

#[test]
#[ignore = "slow, needs Docker, Kerberos, root, debootstrap"]
fn the_image_with_the_kerberos_library_accepts_tickets() {
    let (image, kdc, port) = (make_kerberos_image(), Kdc::start(&["alice"]), Port::reserve());
    let (keytab, address) = (kdc.keytab(SERVICE), format!("localhost:{}", port.number()));
    std::os::unix::fs::chown(&keytab, Some(1000), None).unwrap();
    let options = [
        format!("--publish=127.0.0.1:{}:9094", port.number()),
        format!("--volume={}:/etc/krb5.conf:ro", kdc.file("krb5.conf").display()),
        format!("--volume={keytab}:/node.keytab:ro"),
        "--env=KAFKA_LISTENERS=PLAINTEXT://localhost:9092,SASL_PLAINTEXT://:9094".to_owned(),
        format!("--env=KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092,SASL_PLAINTEXT://{address}"),
        format!(
            "--env=KAFKA_LISTENER_NAME_SASL__PLAINTEXT_GSSAPI_SASL_JAAS_CONFIG={}",
            kdc.jaas(SERVICE).replace(&keytab, "/node.keytab")
        ),
    ];
    let container = Container::of(&image, &options.each_ref().map(String::as_str), &[]);
    container.wait_for("ready on");
    let settings = kdc.file("client.properties");
    fs::write(&settings, kdc.client("SASL_PLAINTEXT", "alice")).unwrap();
    let mut create = kdc.command(env!("CARGO_BIN_EXE_drave"));
    run(
        create.args(["topic", "create", "orders", "--bootstrap", &address, "--command-config"]).arg(settings),
        b"",
    )
    .ok();
    container.wait_for("User:alice");
}

#[test]
#[ignore = "slow, needs curl, Docker"]
fn the_options_for_the_console_allow_a_password_from_the_host() {
    const USERS: &str = r#"org.apache.kafka.common.security.plain.PlainLoginModule required
        username="al" password="a" user_al="a";"#;
    images();
    let page = include_str!("../../docs/operate/console-access.md");
    let status_of_login = |words: usize| {
        let port = Port::reserve();
        let of_page = blocks(page, "sh")[1].replace(":9404:", &format!(":{}:", port.number()));
        let users = format!("--env=KAFKA_LISTENER_NAME_SASL__PLAINTEXT_PLAIN_SASL_JAAS_CONFIG={USERS}");
        let mut options = Vec::from_iter(of_page.split_whitespace().take(words));
        options.extend(["--env=KAFKA_LISTENERS=SASL_PLAINTEXT://localhost:9092", &users]);
        options.push("--env=KAFKA_SASL_ENABLED_MECHANISMS=PLAIN");
        options.push("--env=KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN");
        let container = Container::start(&options, &[]);
        container.wait_for("ready on");
        let origin = format!("http://localhost:{}", port.number());
        let (header, url) = (format!("Origin: {origin}"), format!("{origin}/api/v1/session"));
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--output", "/dev/null", "--write-out", "%{http_code}", "--header", &header]);
        run(curl.args(["--json", r#"{"user":"al","password":"a"}"#, &url]), b"").ok()
    };
    assert_eq!(status_of_login(4), "200");
    assert_eq!(status_of_login(2), "403", "the port alone is not enough");
}
