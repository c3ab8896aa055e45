/** Generates small audio and video fixtures, which avoids checking in licensed media. */
import type { Page } from 'playwright-core';

/** Returns a WAV file with one second of silence (8,000 samples). */
export function createSilentWav(): Buffer {
  const header = Buffer.alloc(44);
  header.write('RIFF\0\0\0\0WAVEfmt ', 'latin1');
  header.write('data', 36, 'latin1');
  // RIFF size, fmt chunk size, sample rate, byte rate, data size.
  for (const [offset, value] of [
    [4, 8036],
    [16, 16],
    [24, 8000],
    [28, 8000],
    [40, 8000],
  ] as const)
    header.writeUInt32LE(value, offset);
  // PCM format, mono, block alignment, bits per sample.
  for (const [offset, value] of [
    [20, 1],
    [22, 1],
    [32, 1],
    [34, 8],
  ] as const)
    header.writeUInt16LE(value, offset);
  return Buffer.concat([header, Buffer.alloc(8000, 128)]);
}

/** Records a WebM video, 64 pixels wide, in the browser. */
export async function recordVideo(page: Page): Promise<Buffer> {
  const bytes = await page.evaluate<number[]>(`(async () => {
    const canvas = Object.assign(document.createElement('canvas'), { width: 64, height: 48 });
    const context = canvas.getContext('2d');
    const recorder = new MediaRecorder(canvas.captureStream(25), { mimeType: 'video/webm' });
    const chunks = [];
    recorder.ondataavailable = ({ data }) => chunks.push(data);
    const stopped = new Promise((resolve) => { recorder.onstop = resolve; });
    recorder.start();
    for (let i = 0; i < 10; i++) {
      context.fillRect(i * 6, 0, 6, 48);
      await new Promise((resolve) => { setTimeout(resolve, 40); });
    }
    recorder.stop();
    await stopped;
    return [...new Uint8Array(await new Blob(chunks).arrayBuffer())];
  })()`);
  return Buffer.from(bytes);
}

/** Returns a page script that plays the media element and returns its duration and width. Rejects if playback fails. */
export function buildPlaybackScript(element: 'audio' | 'video'): string {
  return `(async () => {
    const media = document.querySelector('${element}');
    media.muted = true;
    await media.play();
    return { seconds: media.duration, width: media.videoWidth ?? 0 };
  })()`;
}
