/** Parses the XML responses of an S3 server. */
import sax from 'sax';

export interface XmlElement {
  readonly name: string;
  readonly children: XmlElement[];
  text: string;
}

export function getChildText(element: XmlElement, childName: string): string {
  return element.children.find(({ name }) => name === childName)?.text ?? '';
}

/** Returns the root element, or null if the body is not XML. */
export function parseXml(body: Buffer): XmlElement | null {
  const document: XmlElement = { name: '', children: [], text: '' };
  const openElements = [document];
  const parser = sax.parser(true);
  parser.onopentag = ({ name }) => {
    const element = { name, children: [], text: '' };
    openElements.at(-1)?.children.push(element);
    openElements.push(element);
  };
  parser.onclosetag = () => openElements.pop();
  parser.ontext = (text) => {
    (openElements.at(-1) ?? document).text += text;
  };
  parser.onerror = (error) => {
    throw error;
  };
  try {
    parser.write(body.toString('utf8')).close();
  } catch {
    return null;
  }
  return document.children[0] ?? null;
}
