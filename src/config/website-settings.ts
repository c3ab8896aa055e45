import type { WebsiteHosts } from '../common/domain/http/website-hosts.ts';
import type { NodeSettings } from './settings.ts';

/** @param consoleUrls - The URLs of the console that are configured elsewhere. */
export function getWebsiteHosts(
  { websiteDomain, host, advertise, publicUrl, s3Domain, allowedHosts }: NodeSettings,
  consoleUrls: readonly (string | null | undefined)[] = [],
): WebsiteHosts {
  const urlHosts = [publicUrl, ...consoleUrls].flatMap((url) => URL.parse(url ?? '')?.hostname ?? []);
  const s3Hosts = s3Domain.flatMap((domain) => [domain, `*.${domain}`]);
  return {
    domains: websiteDomain,
    reserved: [host, advertise?.host ?? host, ...urlHosts, ...s3Hosts, ...allowedHosts],
  };
}
