//! Machines with systemd follow the guides in docs/operate, without and with TLS.

use super::{IMAGE, Network, SERVER_PACKAGES, SystemdMachine, debian_system, make_system_image, package};
use crate::support::docker::ok;
use std::collections::BTreeMap;
use std::path::Path;

const GUIDES: &str = concat!(
    include_str!("../../docs/operate/production.md"),
    include_str!("../../docs/operate/tls.md"),
    include_str!("../../docs/operate/nodes.md"),
    include_str!("../../docs/operate/disk-backups.md"),
    include_str!("../../docs/operate/upgrade.md"),
);
const CLIENTS: &str = include_str!("../../docs/start/clients.md");
const NODES: [&str; 3] = ["node1", "node2", "node3"];
/// The computer of the reader, where the commands without `sudo` run.
const OFFICE: &str = "office";

/// The blocks of a section in a language.
fn blocks<const N: usize>(page: &'static str, section: &str, language: &str) -> [&'static str; N] {
    let (_, text) = page.split_once(&format!("# {section}\n")).expect("the page has the section");
    let text = text.split("\n##").next().unwrap_or_default();
    let fence = format!("```{language}\n");
    let blocks: Vec<&str> =
        text.split(&fence).skip(1).map(|block| block.split("```").next().unwrap_or_default()).collect();
    blocks.try_into().unwrap_or_else(|found| panic!("{section} has other blocks: {found:?}"))
}

fn commands<const N: usize>(section: &str) -> [&'static str; N] {
    blocks(GUIDES, section, "sh")
}

fn files<const N: usize>(section: &str) -> [&'static str; N] {
    blocks(GUIDES, section, "properties")
}

struct Site {
    machines: BTreeMap<&'static str, SystemdMachine>,
    /// Dropped after the machines.
    network: Network,
    image: String,
    /// For the first installation, and for the upgrade.
    packages: [String; 2],
    /// Records that have been written.
    records: usize,
}

impl Site {
    fn new(root: &Path, folder: &Path) -> Site {
        let image = format!("{IMAGE}-production");
        make_system_image(root, &image);
        let packages = ["3.0.0", "3.0.1"].map(|version| package(version, folder));
        let mut site = Site {
            machines: BTreeMap::new(),
            network: Network::new("production"),
            image,
            packages,
            records: 0,
        };
        site.add(OFFICE);
        NODES.into_iter().for_each(|node| site.add(node));
        site
    }

    /// Adds a machine with the program. It replaces the one with the same name.
    fn add(&mut self, name: &'static str) {
        self.machines.remove(name);
        let network = format!("--network={}", self.network.0);
        let names = [format!("--network-alias={name}"), format!("--hostname={name}")];
        let machine = SystemdMachine::start(&self.image, &[&network, &names[0], &names[1]]);
        self.machines.insert(name, machine);
        let [install] = commands("Prepare the machines");
        self.hand_over(&self.packages[0], name);
        self.follow(install, name);
    }

    /// Copies a package to a machine, with the name that the page uses.
    fn hand_over(&self, package: &str, machine: &str) {
        ok("docker", &["cp", package, &format!("{}:/drave_VERSION_amd64.deb", self.machines[machine].0.0)]);
    }

    #[track_caller]
    fn run(&self, machine: &str, line: &str) -> String {
        println!("{machine}$ {line}");
        self.machines[machine].run(line).ok()
    }

    /// Runs the lines of a block: those with `sudo` on this machine, the others on the computer of the reader.
    #[track_caller]
    fn follow(&self, block: &str, machine: &str) {
        let asks = ["drave partition balance", "drave node drain", "drave feature upgrade"];
        for line in block.lines() {
            if line.starts_with("sudo ") {
                self.run(machine, &line.replace("node1", machine));
            } else if line.starts_with("drave user set") {
                self.run(OFFICE, &format!("echo secret | {line}"));
            } else if asks.iter().any(|command| line.starts_with(command)) {
                self.run(OFFICE, &format!("{line} --yes"));
            } else {
                self.run(OFFICE, line);
            }
        }
    }

    #[track_caller]
    fn write(&self, machine: &str, path: &str, text: &str) {
        self.run(machine, &format!("cat >{path} <<'END'\n{text}END"));
    }

    /// Writes the configuration file of `node1`, with the names of another machine.
    fn configure(&self, machine: &str, file: &str) {
        let own = |line: &str| match line.split_once('=') {
            Some(("node.id", _)) => format!("node.id={}\n", machine.trim_start_matches("node")),
            Some(("advertised.listeners", _)) => format!("{}\n", line.replace("node1", machine)),
            _ => format!("{line}\n"),
        };
        let file: String = file.lines().map(own).collect();
        self.write(machine, "/etc/drave/server.properties", &file);
    }

    fn install_certificates(&self, machine: &str) {
        for file in ["ca", machine] {
            let from = format!("{}:/certificates/{file}.pem", self.machines[OFFICE].0.0);
            let to = format!("{}:/", self.machines[machine].0.0);
            ok("sh", &["-ec", &format!("docker cp {from} - | docker cp - {to}")]);
        }
        let [_, install, _] = commands("Secure a cluster");
        self.follow(install, machine);
    }

    /// Writes records, and reads all that were written before too.
    #[track_caller]
    fn check_records(&mut self) {
        self.run(OFFICE, "seq 100 | drave produce orders");
        self.records += 100;
        let read = self.run(OFFICE, "drave consume orders --from start --exit");
        assert_eq!(read.lines().count(), self.records);
    }
}

#[test]
#[ignore = "slow, needs Docker, root, debootstrap"]
fn machines_form_a_cluster_and_survive_its_operation() {
    let folder = tempfile::tempdir().unwrap();
    let root = debian_system(folder.path(), SERVER_PACKAGES);
    let mut site = Site::new(&root, folder.path());
    start_a_cluster(&mut site);
    add_and_remove_a_node(&mut site);
    move_to_tls(&mut site);
    replace_a_machine(&mut site);
    back_up_and_restore(&mut site);
    upgrade(&mut site);
    start_a_cluster_with_tls(&mut site);
    let image = site.image.clone();
    drop(site);
    ok("docker", &["rmi", &image]);
}

fn start_a_cluster(site: &mut Site) {
    let [file] = files("Start a cluster");
    let [restart, first] = commands("Start a cluster");
    for node in NODES {
        site.configure(node, file);
        site.follow(restart, node);
    }
    site.follow(first, OFFICE);
    site.check_records();
}

fn add_and_remove_a_node(site: &mut Site) {
    let [file] = files("Start a cluster");
    let [broker] = files("Add and remove a node");
    let [_, balance, remove] = commands("Add and remove a node");
    site.add("node4");
    site.configure("node4", &format!("{file}{broker}"));
    site.run("node4", "systemctl restart drave");
    site.follow(balance, OFFICE);
    let nodes = site.run(OFFICE, "drave node list");
    let partitions = nodes.lines().find_map(|line| line.strip_prefix("4\t")?.split('\t').nth(2));
    assert!(partitions.is_some_and(|count| count != "0"), "{nodes}");
    site.follow(remove, "node4");
    assert_eq!(site.run(OFFICE, "drave node list").lines().count(), NODES.len());
    site.check_records();
}

fn move_to_tls(site: &mut Site) {
    let [secure, admin] = files("Secure a cluster");
    let [create, _, users] = commands("Secure a cluster");
    let [first_round, second_round] = files("Move a running cluster to TLS");
    let [restart] = commands("Move a running cluster to TLS");
    site.follow(create, OFFICE);
    site.write(OFFICE, "admin.properties", admin);
    NODES.iter().for_each(|node| site.install_certificates(node));
    for end_of_file in [first_round, second_round, ""] {
        for node in NODES {
            site.configure(node, &format!("{secure}{end_of_file}"));
            site.follow(restart, node);
        }
        if end_of_file == second_round {
            site.follow(users, OFFICE);
        }
        site.check_records();
    }
}

fn upgrade(site: &mut Site) {
    let [install, finish] = commands("Rolling upgrade");
    for node in NODES {
        site.hand_over(&site.packages[1], node);
        site.follow(install, node);
        assert!(site.run(node, "dpkg --status drave").contains("Version: 3.0.1"));
    }
    site.follow(finish, OFFICE);
    site.check_records();
}

fn replace_a_machine(site: &mut Site) {
    let [secure, _] = files("Secure a cluster");
    let [wait] = commands("Replace a lost machine");
    site.add("node2");
    site.install_certificates("node2");
    site.configure("node2", secure);
    site.run("node2", "systemctl restart drave");
    site.follow(wait, OFFICE);
    site.check_records();
}

fn back_up_and_restore(site: &mut Site) {
    let [copy, restore] = commands("Back up and restore a node");
    site.follow(copy, "node3");
    site.check_records();
    site.follow(restore, "node3");
    // Waits for the start, which the page does not.
    site.run("node3", "systemctl start drave");
    site.check_records();
}

/// The machines forget the old cluster. A client uses the new one with the settings of docs/start/clients.md.
fn start_a_cluster_with_tls(site: &mut Site) {
    let [restart, _] = commands("Start a cluster");
    let [_, _, users] = commands("Secure a cluster");
    let [client, _] = blocks(CLIENTS, "TLS and passwords", "properties");
    for node in NODES {
        site.run(node, "systemctl stop drave; rm -r /var/lib/drave/data");
    }
    NODES.iter().for_each(|node| site.follow(restart, node));
    site.follow(users, OFFICE);
    site.run(OFFICE, "drave topic create orders");
    site.run(OFFICE, "cp certificates/ca.pem ca.pem");
    site.write(OFFICE, "client.properties", client);
    let options = "--command-config client.properties";
    site.run(OFFICE, &format!("echo hello | drave produce orders {options}"));
    let read =
        site.run(OFFICE, &format!("drave consume orders --group readers --from start --exit {options}"));
    assert_eq!(read, "hello\n");
}
