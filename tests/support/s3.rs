//! Real S3 servers on the loopback interface.

use super::port::Port;
use super::process::{Running, run, wait_until};
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

/// A directory with the programs `minio`, `weed` and `garage`.
const PROGRAMS: &str = "DRAVE_S3_SERVERS";
/// In the form that Garage requires.
const KEY: &str = "GK000000000000000000000001";
const SECRET: &str = "0000000000000000000000000000000000000000000000000000000000000002";

pub struct S3Server {
    process: Option<Running>,
    program: PathBuf,
    dir: TempDir,
    ports: Vec<Port>,
}

pub fn find(program: &str) -> PathBuf {
    let path =
        std::env::var_os(PROGRAMS).map(|dir| PathBuf::from(dir).join(program)).filter(|path| path.is_file());
    path.unwrap_or_else(|| panic!("this test needs S3 servers: set {PROGRAMS} to a directory with {program}"))
}

impl S3Server {
    pub const URL: &str = "s3://records/some/prefix";

    /// Returns once the bucket accepts objects.
    pub fn start(program: &str) -> S3Server {
        let (program, ports) = (find(program), (0..8).map(|_| Port::reserve()).collect());
        let mut server = S3Server { process: None, program, dir: tempfile::tempdir().unwrap(), ports };
        server.restart();
        server
    }

    /// The value of `drave.remote.storage.options`.
    pub fn options(&self) -> String {
        S3Server::options_for(&self.endpoint())
    }

    pub fn endpoint(&self) -> String {
        self.address(0)
    }

    /// The options for a server or its proxy.
    pub fn options_for(endpoint: &str) -> String {
        format!(
            "endpoint=http://{endpoint},allow_http=true,region=us-east-1,access_key_id={KEY},secret_access_key={SECRET}"
        )
    }

    /// Lets anybody read the bucket of MinIO. Returns options with which a broker can do only that.
    pub fn read_only_options(&self) -> String {
        let policy = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":["*"]},
            "Action":["s3:GetObject","s3:ListBucket"],"Resource":["arn:aws:s3:::records","arn:aws:s3:::records/*"]}]}"#;
        assert_eq!(self.put("records?policy=", policy), "204");
        format!("endpoint=http://{},allow_http=true,region=us-east-1,skip_signature=true", self.endpoint())
    }

    /// Creates a bucket in MinIO that has versioning, and Object Lock with a default retention. Returns its URL.
    pub fn locked_bucket(&self) -> &'static str {
        let retention = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
            <Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
        assert_eq!(self.put_with("locked", "", "x-amz-bucket-object-lock-enabled: true"), "200");
        assert_eq!(self.put("locked?object-lock=", retention), "200");
        "s3://locked/prefix"
    }

    pub fn kill(&mut self) {
        self.process = None;
    }

    pub fn restart(&mut self) {
        if self.program.ends_with("garage") {
            self.start_garage();
        } else if self.program.ends_with("minio") {
            self.spawn(&format!("server data --quiet --address {}", self.address(0)));
        } else {
            let names = ["s3", "master", "volume", "filer"]
                .map(|part| [format!("{part}.port"), format!("{part}.port.grpc")]);
            let ports: Vec<_> = names
                .iter()
                .flatten()
                .zip(&self.ports)
                .map(|(name, port)| format!("-{name}={}", port.number()))
                .collect();
            self.spawn(&format!(
                "server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.volumeSizeLimitMB=256 \
                 -volume.max=100 -s3 -s3.port.iceberg=0 {}",
                ports.join(" ")
            ));
        }
        wait_until("the S3 server accepts objects", || {
            self.put("records", "");
            self.put("records/ready", "yes") == "200"
        });
    }

    fn start_garage(&mut self) {
        let (api, rpc) = (self.address(0), self.address(1));
        let config = format!(
            "metadata_dir='meta'\ndata_dir='data'\ndb_engine='sqlite'\nreplication_factor=1\nrpc_secret='{SECRET}'\n\
             rpc_bind_addr='{rpc}'\nrpc_public_addr='{rpc}'\n[s3_api]\ns3_region='us-east-1'\napi_bind_addr='{api}'\n"
        );
        std::fs::write(self.dir.path().join("garage.toml"), config).unwrap();
        self.spawn("server");
        let garage = |words: &str| run(&mut self.command(words), b"");
        wait_until("Garage responds", || garage("status").out.contains("HEALTHY"));
        garage(&format!("layout assign -z a -c 1G {}", &garage("node id -q").ok()[..16])).ok();
        garage("layout apply --version 1").ok();
        garage(&format!("key import --yes {KEY} {SECRET}")).ok();
        garage(&format!("key allow --create-bucket {KEY}")).ok();
    }

    fn address(&self, nth: usize) -> String {
        format!("127.0.0.1:{}", self.ports[nth].number())
    }

    fn spawn(&mut self, words: &str) {
        self.process = Some(Running::start(&mut self.command(words), &self.dir.path().join("log")));
    }

    fn command(&self, words: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.args(words.split(' ')).current_dir(self.dir.path()).env_clear().env("HOME", self.dir.path());
        command.envs([
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("AWS_ACCESS_KEY_ID", KEY),
            ("AWS_SECRET_ACCESS_KEY", SECRET),
            ("GARAGE_CONFIG_FILE", "garage.toml"),
            ("MINIO_ROOT_USER", KEY),
            ("MINIO_ROOT_PASSWORD", SECRET),
            ("MINIO_UPDATE", "off"),
            ("MINIO_CALLHOME_ENABLE", "off"),
            ("MINIO_BROWSER", "off"),
            ("MINIO_CI_CD", "on"),
        ]);
        command
    }

    /// Returns the HTTP status.
    fn put(&self, path: &str, body: &str) -> String {
        self.put_with(path, body, "accept: */*")
    }

    fn put_with(&self, path: &str, body: &str, header: &str) -> String {
        let mut curl = Command::new("curl");
        curl.args(["-H", header]);
        curl.args(
            "-s -m 20 -o /dev/null -w %{http_code} -X PUT --noproxy * --aws-sigv4 aws:amz:us-east-1:s3"
                .split(' '),
        );
        curl.args([
            "-H",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
            "-H",
            "content-type: text/plain",
            "-d",
            body,
        ]);
        curl.args(["-u", &format!("{KEY}:{SECRET}"), &format!("http://{}/{path}", self.address(0))]);
        run(&mut curl, b"").out
    }
}
