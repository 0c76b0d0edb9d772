import { Logger } from '@nestjs/common';
import { type OnGatewayDisconnect, WebSocketGateway } from '@nestjs/websockets';
import { Locked } from 'nestjs-locked';

@WebSocketGateway()
export class LobbyGateway implements OnGatewayDisconnect {
  private readonly logger = new Logger(LobbyGateway.name);
  departures = 0;

  async handleDisconnect(): Promise<void> {
    try {
      await this.countDeparture();
    } catch (error) {
      this.logger.error(error);
    }
  }

  @Locked('lobby', { reentrant: 'wait' })
  async countDeparture(): Promise<void> {
    this.departures += 1; // Change your shared data here.
  }
}
