import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { requireProgram } from '../../../tools/requirements.mjs';
import { findFreePort } from './free-port.js';
import { type ServerCommand, TestServer, startWithRetry } from './test-server.js';

/** Starts a Prometheus server that reads the metrics of an application and checks the rules every second. */
export function startPrometheus(target: string, rules: string): Promise<PrometheusServer> {
  return startWithRetry(async () => new PrometheusServer(await findFreePort(), target, rules));
}

export class PrometheusServer extends TestServer {
  private readonly program = requireProgram('prometheus');
  private readonly url: string;

  constructor(
    private readonly port: number,
    target: string,
    rules: string,
  ) {
    super('prometheus');
    this.url = `http://127.0.0.1:${port}`;
    const settings = {
      global: { scrape_interval: '1s', evaluation_interval: '1s' },
      rule_files: ['rules.yml'],
      scrape_configs: [{ job_name: 'test', static_configs: [{ targets: [new URL(target).host] }] }],
    };
    // JSON is YAML.
    writeFileSync(join(this.folder, 'prometheus.yml'), JSON.stringify(settings));
    writeFileSync(join(this.folder, 'rules.yml'), rules);
  }

  /** Returns the names of the alerts that fire. */
  async alerts(): Promise<readonly string[]> {
    type Result = { data: { alerts: { state: string; labels: { alertname: string } }[] } };
    const { data } = (await (await fetch(`${this.url}/api/v1/alerts`)).json()) as Result;
    return data.alerts.filter(({ state }) => state === 'firing').map(({ labels }) => labels.alertname);
  }

  protected command(): ServerCommand {
    return {
      command: this.program,
      args: [
        '--config.file=prometheus.yml',
        `--storage.tsdb.path=${join(this.folder, 'data')}`,
        `--web.listen-address=127.0.0.1:${this.port}`,
      ],
      isReady: async () => (await fetch(`${this.url}/-/ready`)).ok,
    };
  }
}
