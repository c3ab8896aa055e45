/** A sound and a film, small and without a licence. */
import type { Page } from 'playwright-core';

/** Silence, as a WAV file of 8,000 samples. */
export function secondOfSound(): Buffer {
  const head = Buffer.alloc(44);
  head.write('RIFF\0\0\0\0WAVEfmt ', 'latin1');
  head.write('data', 36, 'latin1');
  // Lengths of file, format and data; samples and bytes a second.
  for (const [at, value] of [
    [4, 8036],
    [16, 16],
    [24, 8000],
    [28, 8000],
    [40, 8000],
  ] as const)
    head.writeUInt32LE(value, at);
  // PCM, one channel, a byte a sample.
  for (const [at, value] of [
    [20, 1],
    [22, 1],
    [32, 1],
    [34, 8],
  ] as const)
    head.writeUInt16LE(value, at);
  return Buffer.concat([head, Buffer.alloc(8000, 128)]);
}

/** 64 pixels wide. The browser makes it itself. */
export async function recordedFilm(page: Page): Promise<Buffer> {
  const bytes = await page.evaluate<number[]>(`(async () => {
    const canvas = Object.assign(document.createElement('canvas'), { width: 64, height: 48 });
    const paint = canvas.getContext('2d');
    const recorder = new MediaRecorder(canvas.captureStream(25), { mimeType: 'video/webm' });
    const pieces = [];
    recorder.ondataavailable = ({ data }) => pieces.push(data);
    const stopped = new Promise((resolve) => { recorder.onstop = resolve; });
    recorder.start();
    for (let i = 0; i < 10; i++) {
      paint.fillRect(i * 6, 0, 6, 48);
      await new Promise((resolve) => { setTimeout(resolve, 40); });
    }
    recorder.stop();
    await stopped;
    return [...new Uint8Array(await new Blob(pieces).arrayBuffer())];
  })()`);
  return Buffer.from(bytes);
}

/** A script that plays what is shown, and says what it is. Fails when the browser can't play it. */
export function playing(element: 'audio' | 'video'): string {
  return `(async () => {
    const media = document.querySelector('${element}');
    media.muted = true;
    await media.play();
    return { seconds: media.duration, width: media.videoWidth ?? 0 };
  })()`;
}
