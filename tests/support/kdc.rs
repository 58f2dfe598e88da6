//! An MIT Kerberos KDC on the loopback interface, with its files in a temporary directory.

use super::port::Port;
use super::process::{Process, run, wait_until};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::File;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

/// The principal of all nodes. Clients resolve 127.0.0.1 to this host name.
pub const SERVICE: &str = "kafka/localhost";
pub const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule required";

/// Serves the realm DRAVE.TEST until it is dropped.
pub struct Kdc {
    process: Option<Process>,
    dir: TempDir,
    port: Port,
}

impl Kdc {
    /// Creates [`SERVICE`] and these principals, each with a keytab.
    pub fn start(principals: &[&str]) -> Kdc {
        let mut kdc = Kdc { process: None, dir: tempfile::tempdir().unwrap(), port: Port::reserve() };
        let (dir, address) = (kdc.dir.path().display(), format!("127.0.0.1:{}", kdc.port.number()));
        let settings = format!(
            "[libdefaults]
default_realm = DRAVE.TEST
dns_lookup_kdc = false
dns_lookup_realm = false
udp_preference_limit = 1
[realms]
DRAVE.TEST = {{
kdc = {address}
database_name = {dir}/database
key_stash_file = {dir}/stash
}}
[kdcdefaults]
kdc_listen = {address}
kdc_tcp_listen = {address}
[logging]
kdc = FILE:{dir}/kdc.log
"
        );
        std::fs::write(kdc.file("krb5.conf"), settings).unwrap();
        run(kdc.tool("kdb5_util").args(["create", "-s", "-P", "master"]), b"").ok();
        let add = |name: &&str| format!("addprinc -randkey {name}\nktadd -k {} {name}\n", kdc.keytab(name));
        kdc.administer(&String::from_iter([SERVICE].iter().chain(principals).map(add)));
        kdc.restart(&[]);
        kdc
    }

    /// Kills the KDC if it runs, and starts it with these options.
    pub fn restart(&mut self, options: &[&str]) {
        self.stop();
        let said = File::create(self.file("kdc.out")).unwrap();
        self.process = Some(Process::spawn(self.tool("krb5kdc").arg("-n").args(options).stderr(said)));
        wait_until("the KDC listens", || TcpStream::connect(("127.0.0.1", self.port.number())).is_ok());
    }

    pub fn stop(&mut self) {
        self.process = None;
    }

    /// Leaves requests unanswered, as a firewall would.
    pub fn freeze(&self) {
        self.signal(Signal::STOP);
    }

    /// Answers the requests that have waited.
    pub fn thaw(&self) {
        self.signal(Signal::CONT);
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(self.process.as_ref().expect("the KDC runs")), signal).unwrap();
    }

    /// Runs lines of kadmin.
    pub fn administer(&self, lines: &str) {
        run(&mut self.tool("kadmin.local"), lines.as_bytes()).ok();
    }

    /// The number of ticket-granting tickets that a principal has obtained.
    pub fn logins(&self, principal: &str) -> usize {
        let log = std::fs::read_to_string(self.file("kdc.log")).unwrap();
        log.matches(&format!(", {principal}@DRAVE.TEST for krbtgt/")).count()
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn keytab(&self, principal: &str) -> String {
        self.file(&format!("{}.keytab", principal.replace('/', "_"))).display().to_string()
    }

    /// A value of `sasl.jaas.config`.
    pub fn jaas(&self, principal: &str) -> String {
        let keytab = self.keytab(principal);
        format!(
            r#"{MODULE} useKeyTab=true storeKey=true keyTab="{keytab}" principal="{principal}@DRAVE.TEST";"#
        )
    }

    /// Client properties. GSSAPI is the default mechanism.
    pub fn client(&self, protocol: &str, principal: &str) -> String {
        let jaas = self.jaas(principal);
        format!("security.protocol={protocol}\nsasl.kerberos.service.name=kafka\nsasl.jaas.config={jaas}\n")
    }

    /// The option with which a JVM finds this KDC.
    pub fn java_option(&self) -> String {
        format!("-Djava.security.krb5.conf={}", self.file("krb5.conf").display())
    }

    /// The environment in which MIT's library uses only this KDC and its directory.
    pub fn variables(&self) -> [(&'static str, String); 4] {
        [
            ("KRB5_CONFIG", "krb5.conf"),
            ("KRB5_KDC_PROFILE", "krb5.conf"),
            ("KRB5CCNAME", "tickets"),
            ("KRB5RCACHEDIR", ""),
        ]
        .map(|(name, file)| (name, self.file(file).display().to_string()))
    }

    /// A program in that environment.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.envs(self.variables());
        command
    }

    /// Only root has these on the PATH.
    fn tool(&self, name: &str) -> Command {
        self.command(&format!("/usr/sbin/{name}"))
    }
}
