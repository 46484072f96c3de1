//! `tidegate cluster init`: creates the certificates with which the processes of a cluster authenticate each other.

mod secrets;

use super::processes::{DirectoryArgs, token_of};
use crate::table::Table;
use clap::Args;
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::path::{Path, PathBuf};
use tidegate::actors::cluster_client::KnownCluster;
use tidegate::actors::private_file;
use tidegate::actors::tls::{CertificateRole, TlsFiles};
use tidegate::engine::constants::JOB_MANAGER_HTTP_PORT;
use tidegate_cluster::authority::CertificateAuthority;

/// Names and addresses at which each machine reaches itself.
const LOCAL: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// First line of each configuration.
const HEAD: &str =
    "# Created by `tidegate cluster init`. `tidegate config show` explains all settings.\n";

/// The options of `tidegate cluster init`.
#[derive(Args)]
pub struct InitArgs {
    #[command(flatten)]
    directory: DirectoryArgs,
    /// Name or IP address of a machine that runs a JobManager; repeat for each. Without any, the cluster runs on this machine
    #[arg(long, value_name = "HOST")]
    host: Vec<String>,
    /// Replace existing certificates, which are valid for a year. Processes use the new ones without a restart
    #[arg(long)]
    renew: bool,
    /// Write Kubernetes Secrets instead of folders: NAME-authority, NAME-jobmanager, NAME-taskmanager and NAME-client
    #[arg(long, value_name = "NAME", requires = "host", conflicts_with = "directory")]
    secret: Option<String>,
}

/// The certificates and configurations of a cluster, in a folder for each role.
pub(super) struct ClusterFiles(PathBuf);

impl ClusterFiles {
    /// Returns the files in a cluster's folder, if `tidegate cluster init` created them.
    pub(super) fn find(directory: &Path) -> Option<Self> {
        let files = ClusterFiles(directory.join("security"));
        files.0.is_dir().then_some(files)
    }

    /// Returns the configuration for a kind of process: `jobmanager` or `taskmanager`.
    pub(super) fn config(&self, kind: &str) -> Option<PathBuf> {
        // Any of several will do on this machine: each JobManager's certificate is also valid for `localhost`.
        let folder = fs::read_dir(&self.0)
            .ok()?
            .flatten()
            .map(|entry| entry.path())
            .filter(|path| path.file_name().unwrap_or_default().to_string_lossy().starts_with(kind))
            .min()?;
        Some(folder.join("config.yaml"))
    }

    /// Returns the certificates with which users connect to JobManagers.
    pub(super) fn client(&self) -> TlsFiles {
        let folder = self.0.join("client");
        TlsFiles { keystore: Some(folder.join("keystore.pem")), truststore: folder.join("ca.pem") }
    }
}

/// Returns the URL of the JobManager on a machine.
fn url(host: &str) -> String {
    match host.parse::<Ipv6Addr>() {
        Ok(ip) => format!("https://[{ip}]:{JOB_MANAGER_HTTP_PORT}"),
        Err(_) => format!("https://{host}:{JOB_MANAGER_HTTP_PORT}"),
    }
}

/// Fails if a certificate can't name this host.
fn check_host(host: &str) -> Result<(), String> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || "-.".contains(c);
    if host.parse::<IpAddr>().is_ok() || (!host.is_empty() && host.chars().all(is_name)) {
        return Ok(());
    }
    Err(format!("invalid host '{host}': expected a name or IP address, without scheme and port"))
}

/// The settings with which processes of the cluster prove their role.
const INTERNAL_SETTINGS: &str = "security.token-file: token\nsecurity.ssl.internal:\n  enabled: true\n  keystore: keystore.pem\n  truststore: ca.pem\n";

/// Writes the folder of each role: certificate, CA, token and configuration.
struct Issuer<'a> {
    /// Folder that contains those of all roles.
    files: &'a Path,
    authority: CertificateAuthority,
    token: &'a str,
    /// Setting with the URLs of all JobManagers; empty for a cluster on this machine.
    members: String,
    /// `true` if existing certificates are replaced.
    renew: bool,
}

impl Issuer<'_> {
    fn issue(
        &self,
        folder: &str,
        role: CertificateRole,
        names: &[String],
        settings: &str,
    ) -> Result<(), String> {
        let folder = self.files.join(folder);
        let write = |name: &str, content: &str| {
            let file = folder.join(name);
            private_file::write(&file, content.as_bytes())
                .map_err(|error| format!("could not write {}: {error}", file.display()))
        };
        let exists = |name: &str| folder.join(name).exists();

        if self.renew || !exists("keystore.pem") {
            let keystore = self.authority.issue(role, names).map_err(|error| error.to_string())?;
            write("keystore.pem", &keystore)?;
        }
        write("ca.pem", &self.authority.certificate)?;
        write("token", self.token)?;

        // Keeps settings that the user has added.
        if !exists("config.yaml") {
            write("config.yaml", &format!("{HEAD}{}{settings}", self.members))?;
        }
        Ok(())
    }

    /// Issues the certificate of the JobManager on `host`; `None` is a cluster on this machine.
    fn issue_jobmanager(&self, host: Option<&str>) -> Result<(), String> {
        let names: Vec<String> = host.into_iter().chain(LOCAL).map(str::to_owned).collect();
        let address = host.map(|host| {
            let any = match host.parse() {
                Ok(IpAddr::V6(_)) => "\"::\"",
                _ => "0.0.0.0",
            };
            format!(
                "rest.bind-address: {any}\nrest.address: {}\n# Lets admins send new programs from other machines.\n# web.submit.enable: true\n",
                url(host)
            )
        });
        let settings = format!("{}{INTERNAL_SETTINGS}", address.unwrap_or_default());

        self.issue(&folder_of(host), CertificateRole::JobManager, &names, &settings)
    }
}

/// Creates the missing certificates and configurations, and describes the next steps.
pub(super) fn run(arguments: &InitArgs) -> Result<String, String> {
    arguments.host.iter().try_for_each(|host| check_host(host))?;
    if let Some(name) = &arguments.secret {
        return secrets::write(name, &arguments.host, arguments.renew);
    }

    let directory = arguments.directory.path()?;
    let failed = |error: io::Error| format!("could not use {}: {error}", directory.display());
    let token = token_of(&directory.join("token")).map_err(failed)?;
    let files = ClusterFiles(directory.join("security"));
    let authority = CertificateAuthority::open(&files.0.join("authority"));
    let hosts = hosts(&files.0, &arguments.host);
    let urls: Vec<String> = hosts.iter().flatten().map(|host| url(host)).collect();
    let issuer = Issuer {
        files: &files.0,
        authority: authority.map_err(|error| error.to_string())?,
        token: &token,
        members: if urls.is_empty() {
            String::new()
        } else {
            format!("jobmanager.members: {}\n", urls.join(","))
        },
        renew: arguments.renew,
    };

    for host in &hosts {
        issuer.issue_jobmanager(host.as_deref())?;
    }
    issuer.issue("taskmanager", CertificateRole::TaskManager, &[], INTERNAL_SETTINGS)?;
    let settings = INTERNAL_SETTINGS.replace("internal", "rest");
    issuer.issue("client", CertificateRole::Client, &[], &settings)?;

    for url in &urls {
        let known = KnownCluster {
            jobmanagers: urls.clone(),
            token: token.clone(),
            tls: Some(files.client()),
        };
        known.remember(url).map_err(failed)?;
    }

    Ok(next_steps(&directory, &files.0, &hosts))
}

fn folder_of(host: Option<&str>) -> String {
    host.map_or("jobmanager".to_owned(), |host| format!("jobmanager-{host}"))
}

/// Returns the hosts of JobManagers: the new ones, and those that have certificates. `None` is this machine.
fn hosts(files: &Path, new: &[String]) -> Vec<Option<String>> {
    let known = fs::read_dir(files).into_iter().flatten().flatten().filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        match name.strip_prefix("jobmanager")? {
            "" => Some(None),
            host => Some(Some(host.strip_prefix('-')?.to_owned())),
        }
    });

    let mut hosts: Vec<_> = known.chain(new.iter().cloned().map(Some)).collect();
    if hosts.is_empty() {
        hosts.push(None);
    }
    hosts.sort();
    hosts.dedup();
    hosts
}

/// Describes the next steps: which folder to copy to which machine, and the command to run there.
fn next_steps(directory: &Path, files: &Path, hosts: &[Option<String>]) -> String {
    let mut text = format!("created certificates for a year in {}\n", files.display());
    if hosts.contains(&None) {
        let directory = directory.display();
        text.push_str(&format!(
            "\n`tidegate cluster start --directory {directory}` starts a cluster on this machine that uses them\n"
        ));
    }

    let mut table = Table::new(&["copy", "to", "and run there"]);
    for host in hosts.iter().flatten() {
        let folder = folder_of(Some(host));
        let command = format!(
            "tidegate jobmanager --config {folder}/config.yaml --directory /var/lib/tidegate"
        );
        table.row([folder, host.clone(), command]);
    }
    if !table.is_empty() {
        table.row([
            "taskmanager".to_owned(),
            "machines that run jobs".to_owned(),
            "tidegate taskmanager --config taskmanager/config.yaml --directory /var/lib/tidegate --host ITS-ADDRESS".to_owned(),
        ]);
        table.row([
            "client".to_owned(),
            "people who manage jobs".to_owned(),
            "TIDEGATE_CONFIG=client/config.yaml tidegate list".to_owned(),
        ]);
        text.push_str(&format!("\n{}", table.render()));
    }

    text.push_str(
        "\nkeep the folder 'authority' here: its key lets any process join the cluster\n",
    );
    text
}
